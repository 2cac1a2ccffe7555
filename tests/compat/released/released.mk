# Compatibility with the releases in releases.txt, each of which is built from the repository's history. This tree reads
# the stored data of all of them. Programs, the ABI and a rolling upgrade are tested only for the newest.
RELEASE_TABLE := $(shell sed '1d; s/ /=/' tests/compat/released/releases.txt)
RELEASES := $(foreach row,$(RELEASE_TABLE),$(firstword $(subst =, ,$(row))))
commit_of = $(patsubst $1=%,%,$(filter $1=%,$(RELEASE_TABLE)))
# The baseline of the linters. It has no format 2, no outbox file and no bindings.
FIRST_RELEASE := $(firstword $(RELEASES))
NEWEST_RELEASE := $(lastword $(RELEASES))
RB := $(B)/released

# Each of these takes the release from its own name.
STORED_TESTS := $(RELEASES:%=stored_%)
BESIDE_TEST := beside_$(NEWEST_RELEASE)
UPGRADE_TEST := upgrade_$(NEWEST_RELEASE)
COMPAT_TESTS := $(BESIDE_TEST) $(STORED_TESTS) $(UPGRADE_TEST)
# Only check-compat runs these: they take minutes, and some released tests need a quiet machine.
BINDING_TESTS := $(foreach l,$(LANGUAGES),binding_$l_$(NEWEST_RELEASE) programs_$l_$(NEWEST_RELEASE))
TYPES_TEST := types_$(NEWEST_RELEASE)
# The selection of .ci/run.
PROGRAMS_TESTS := $(filter programs_%,$(BINDING_TESTS)) $(TYPES_TEST)

$(RB)/%/Makefile:
	@git cat-file -e $(call commit_of,$*)^{commit} 2>/dev/null || { \
	echo 'The release $* is not in this clone: run "git fetch --unshallow".' >&2; exit 1; }
	@rm -rf $(@D) && mkdir -p $(@D)
	$(call say,GIT,$*)git archive $(call commit_of,$*) | tar -x -m -C $(@D)

# The releases need hiredis 1.1. If the system's is older, they get Debian 13's, linked statically.
$(RB)/hiredis.ok: | $(B)/deps.ok
	$(call say,GET,hiredis for the releases)$(PKG_CONFIG) --atleast-version=1.1 hiredis || \
		tests/variants/hiredis/fetch.sh $(RB)/hiredis trixie
	@mkdir -p $(@D) && touch $@

# Without optimization, which would take most of the time.
$(RB)/%/build/libevbus.so: $(RB)/%/Makefile | $(RB)/hiredis.ok
	+$(call say,MAKE)$(call with_hiredis,$(RB)/hiredis) $(MAKE) -C $(RB)/$* B=build CFLAGS="-O0 -g" CPPFLAGS= LDFLAGS= \
		LTO= build/libevbus.so >/dev/null

# released_member HEADERS,LIBRARY: two folders; all members have the same source.
released_member = $(call say,LD)$(CC) $(STD) $(WARN) $(CFLAGS) $(TEST_FAST) $(CPPFLAGS) $(LDFLAGS) \
	-I$1 -o $@ $< -L$2 -levbus -Wl,--disable-new-dtags,-rpath,$(abspath $2)

$(RB)/%/member-released: tests/compat/released/member.c $(RB)/%/build/libevbus.so
	$(call released_member,$(@D)/include,$(@D)/build) $(if $(filter $(FIRST_RELEASE),$*),-DFIRST_RELEASE)

$(RB)/%/member-today: tests/compat/released/member.c $(RB)/%/Makefile $(B)/libevbus.so
	$(call released_member,include,$(B))

# Compiled then, run now.
$(RB)/%/member-carried: tests/compat/released/member.c $(RB)/%/Makefile $(B)/libevbus.so
	$(call released_member,$(@D)/include,$(B))

MEMBER_DRIVER := $(B)/tests/compat/released/members.o $(HARNESS) $(B)/libevbus.a \
	$(addprefix $(RB)/%/member-,released today)

$(B)/$(BESIDE_TEST): $(B)/beside_%: $(B)/tests/compat/released/main.o $(MEMBER_DRIVER) $(RB)/%/member-carried
	$(call say,LD)$(TEST_LINK) -o $@ $(filter %.o %libevbus.a,$^) $(TEST_LIBS)

$(STORED_TESTS:%=$(B)/%): $(B)/stored_%: $(patsubst %.c,$(B)/%.o,$(wildcard tests/compat/stored*.c)) \
		$(MEMBER_DRIVER) $(B)/clock_ahead.so
	$(call say,LD)$(TEST_LINK) -o $@ $(filter %.o %libevbus.a,$^) $(TEST_LIBS)

JOBS_MEMBER := $(addprefix tests/compat/released/jobs_member.,c h)

$(RB)/%/member-jobs-released: $(JOBS_MEMBER) $(RB)/%/build/libevbus.so
	$(call released_member,$(@D)/include,$(@D)/build) -pthread

$(RB)/%/member-jobs-today: $(JOBS_MEMBER) $(RB)/%/Makefile $(B)/libevbus.so
	$(call released_member,include,$(B)) -pthread

$(B)/$(UPGRADE_TEST): $(B)/upgrade_%: $(addprefix $(B)/tests/compat/released/,upgrade.o members.o) $(HARNESS) \
		$(B)/libevbus.a $(addprefix $(RB)/%/member-jobs-,released today)
	$(call say,LD)$(TEST_LINK) -o $@ $(filter %.o %libevbus.a,$^) $(TEST_LIBS)

$(BINDING_TESTS:%=$(B)/%): tests/compat/released/binding.sh | lib $(B)/$(MODULE) $(B)/evbus \
		$(RB)/$(NEWEST_RELEASE)/Makefile
	@ln -sf $(abspath $<) $@

$(B)/$(TYPES_TEST): $(B)/types_%: tests/compat/released/types.sh | $(RB)/%/Makefile
	@ln -sf $(abspath $<) $@

COMPAT_CHOICE = $(or $(ONLY),$(COMPAT_TESTS) $(BINDING_TESTS) $(TYPES_TEST))
# abicheck needs the same two libraries, which a second make must not build at the same time.
check-compat: | $(AFTER_DEPS) $(filter abicheck,$(MAKECMDGOALS))
	+@$(MAKE_ALL) $(addprefix $(B)/,$(call programs_of,$(COMPAT_CHOICE)))
	@$(BUILT_WITH) EVB_TEST_JOBS=$${EVB_TEST_JOBS-$(CPUS)} EVB_TEST_TIMEOUT=$${EVB_TEST_TIMEOUT-600} \
	tests/run.sh $(COMPAT_CHOICE)
.PHONY: check-compat
