# The in-process Redis: the module that libevbus.so loads for memory://, libevbus-test.a (evbus_test(3)), and an example
# test. They are built only if Lua 5.1 is installed; its pkg-config name differs between distributions.
AID_SRC := $(addprefix lib/testing/, lua_stdio.c store.c server.c advance.c named.c inside.c)
AID_OBJ := $(AID_SRC:%.c=$(B)/%.o) $(B)/lib/testing/sha1.o
AID_PROGRAMS := reminders test_reminders
find_lua = $(shell for name in lua5.1 lua-5.1 lua51 luajit; do ! $(PKG_CONFIG) --exists $$name 2>/dev/null || { echo $$name; break; }; done)
LUA = $(eval LUA := $(find_lua))$(LUA)
# When make starts, which may be before `make deps`.
HAS_LUA := $(find_lua)
LUA_CFLAGS = $(eval LUA_CFLAGS := $(shell $(PKG_CONFIG) --cflags $(LUA)))$(LUA_CFLAGS)
LUA_LIBS = $(eval LUA_LIBS := $(shell $(PKG_CONFIG) --libs $(LUA)))$(LUA_LIBS)

testing: $(B)/libevbus.a
	+@$(if $(LUA),$(MAKE) --no-print-directory testing-programs,:)

testing-programs: $(B)/$(MODULE) $(B)/libevbus-test.a $(AID_PROGRAMS:%=$(B)/%)
	@:

$(B)/lua.name: $(call setting_files,PKG_CONFIG) | $(B)/deps.ok $(AFTER_DEPS)
	@$(if $(LUA),echo $(LUA) >$@,echo 'libevbus-test needs Lua 5.1: run "make deps-build".' >&2; exit 1)

$(AID_OBJ): LIB_CFLAGS += $(LUA_CFLAGS)
$(AID_OBJ): LTO :=
$(AID_OBJ): | $(B)/lua.name

# libevbus.so does not export its copy.
$(B)/lib/testing/sha1.o: lib/base/sha1.c $(LIB_SETTINGS)
	@mkdir -p $(@D)
	$(call say,CC,$<)$(CC) $(LIB_CFLAGS) -MMD -MP -c $< -o $@

# The module contains Lua and hides its symbols, so that a host's own Lua cannot replace them. Without a static
# library, or with LUA_ARCHIVE=, it links the shared one.
LUA_ARCHIVE = $(if $(filter linux,$(SYSTEM)),$(call archive_of,$(LUA),lib$(LUA).a))
$(B)/$(MODULE): $(filter-out %/inside.o,$(AID_OBJ)) $(call setting_files,OBJCOPY LDFLAGS LDLIBS)
	@mkdir -p $(@D)
	$(if $(LUA_ARCHIVE),@$(OBJCOPY) $(foreach s,stdin stdout stderr,--redefine-sym $s=evb_lua_$s) $(LUA_ARCHIVE) $(B)/gen/lua.a)
	$(call say,LD)$(CC) $(CFLAGS) $(MODULE_LINK) $(LDFLAGS) -o $@ $(filter %.o,$^) \
		$(if $(LUA_ARCHIVE),$(B)/gen/lua.a -lm,$(LUA_LIBS)) $(ATOMIC_LIBS) $(LDLIBS) -pthread

# The examples contain libevbus.a, so they link the store.
ifdef HAS_LUA
$(EXAMPLES): $(B)/libevbus-test.a
$(EXAMPLES): STORE_LINK = $(MODULE_REQUIRE) $(B)/libevbus-test.a $(LUA_LIBS)
install: $(B)/$(MODULE) $(B)/libevbus-test.a
endif
install: $(wildcard $(B)/$(MODULE) $(B)/libevbus-test.a)

$(B)/libevbus-test.a: $(filter-out %/lua_stdio.o,$(AID_OBJ))
	@rm -f $@
	$(call say,AR)$(AR) rcs $@ $^

$(B)/reminders: $(addprefix $(B)/examples/testing/, main.o reminders.o) $(B)/libevbus.a
	$(call say,LD)$(CC) $(CFLAGS) $(PROGRAM_LINK) $(LDFLAGS) -o $@ $^ $(PKG_LIBS) $(LDLIBS) -pthread

$(B)/test_reminders: $(addprefix $(B)/examples/testing/, test_reminders.o reminders.o) $(B)/libevbus-test.a $(B)/libevbus.a
	$(call say,LD)$(CC) $(CFLAGS) $(PROGRAM_LINK) $(LDFLAGS) -o $@ $^ $(LUA_LIBS) $(PKG_LIBS) $(LDLIBS) -pthread

# Tests of libevbus-test.a, and tests that use it.
AID_TESTS := $(patsubst tests/unit/testing/%.c,$(B)/%,$(wildcard tests/unit/testing/*.c))
$(AID_TESTS): $(B)/libevbus-test.a
$(AID_TESTS): HARNESS += $(MODULE_REQUIRE) $(B)/libevbus-test.a
$(B)/tests/unit/testing/test_store_cost.o: TEST_CFLAGS += $(LUA_CFLAGS)
$(AID_TESTS): TEST_LIBS += $(LUA_LIBS)

$(B)/bin/redis-server: $(B)/tests/variants/inside/redis-server.o $(B)/libevbus-test.a $(B)/libevbus.a
	@mkdir -p $(@D)
	$(call say,LD)$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^ $(LUA_LIBS) $(PKG_LIBS) $(LDLIBS) -pthread

-include $(AID_OBJ:.o=.d)
