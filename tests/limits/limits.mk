# The documented promises near their limits. The build finds each limit_*.c and limit_*.sh in this folder.
# Each START_TEST() runs in a process of its own, beside all others, because they mostly wait.
LIMIT_PROGRAMS := $(basename $(notdir $(wildcard tests/limits/limit_*.c)))
LIMIT_SCRIPTS := $(basename $(notdir $(wildcard tests/limits/limit_*.sh)))
limit_cases_of = $(addprefix $1/,$(shell awk -F '[()]' '/^START_TEST/ { print $$2 }' tests/limits/$1.c))
LIMIT_CASES = $(foreach name,$(or $(ONLY),$(LIMIT_PROGRAMS) $(LIMIT_SCRIPTS)), \
	$(if $(filter $(LIMIT_PROGRAMS),$(name)),$(call limit_cases_of,$(name)),$(name)))

$(LIMIT_PROGRAMS:%=$(B)/%): $(B)/%: $(B)/tests/limits/%.o $(addprefix $(B)/tests/limits/,scenario.o steady.o) \
		$(HARNESS) $(B)/libevbus-test.a $(B)/libevbus.a
	$(call say,LD)$(TEST_LINK) -o $@ $(MODULE_REQUIRE) $^ $(LUA_LIBS) $(TEST_LIBS)

$(B)/limit_months: | $(B)/clock_ahead.so

check-limits: | $(AFTER_DEPS)
	+@$(MAKE_ALL) $(if $V,,-s) $(if $(filter $(LIMIT_SCRIPTS),$(LIMIT_CASES)),all) \
		$(if $(filter limit_gateway/%,$(LIMIT_CASES)),gateway) \
		$(addprefix $(B)/,$(filter $(LIMIT_PROGRAMS),$(call programs_of,$(LIMIT_CASES))))
	@$(BUILT_WITH) EVB_TEST_JOBS=$(words $(LIMIT_CASES)) EVB_TEST_TIMEOUT=$${EVB_TEST_TIMEOUT-1800} \
	tests/run.sh $(LIMIT_CASES)

.PHONY: check-limits
