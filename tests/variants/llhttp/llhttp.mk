# The gateway's tests with llhttp, for systems where the usual build has http-parser.
LLHTTP_TESTS = $(or $(ONLY),$(filter it_gateway% test_gateway%,$(TESTS)) it_canary nginx)
LLHTTP_BUILD := $(B)/llhttp
LLHTTP_PROGRAMS = evbus evbus-gateway $(filter $(TESTS),$(call programs_of,$(LLHTTP_TESTS)))
LLHTTP_DOWNLOAD := $(if $(LLHTTP),,$(LLHTTP_BUILD)/package/libllhttp.pc)
WITH_LLHTTP = PKG_CONFIG_PATH=$(abspath $(LLHTTP_BUILD))/package$${PKG_CONFIG_PATH:+:$$PKG_CONFIG_PATH}

$(LLHTTP_BUILD)/package/libllhttp.pc: tests/variants/llhttp/fetch.sh
	$(call say,GET,llhttp)$< $(@D)

# The objects of the library, the tool and the harness come from the usual build.
check-llhttp: $(LLHTTP_DOWNLOAD) | $(AFTER_DEPS)
	+@$(MAKE_ALL) -s $(OBJ) $(TOOL_OBJ) $(HARNESS)
	+@$(WITH_LLHTTP) $(MAKE_ALL) $(if $V,,-s) B=$(LLHTTP_BUILD) OBJ='$(OBJ)' TOOL_OBJ='$(TOOL_OBJ)' HARNESS='$(HARNESS)' \
		$(LLHTTP_PROGRAMS:%=$(LLHTTP_BUILD)/%)
	@nm $(LLHTTP_BUILD)/evbus-gateway | grep -q llhttp_execute || { echo 'The gateway was built without llhttp.' >&2; exit 1; }
	@$(SHORT_RUN) $(LONG_RUN) B=$(LLHTTP_BUILD) tests/run.sh $(LLHTTP_TESTS)

.PHONY: check-llhttp
