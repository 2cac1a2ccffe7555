# The tests that start a Redis server, with other servers than the system's: SERVERS='valkey-9' for one, all without it.
SERVER_TESTS = $(basename $(notdir $(shell grep -lE '(server|sentinels)_(start|plan)|fixtures/(script|replay_last|gateway).h' \
	$(INTEGRATION_SRC) $(UNIT_SRC))))

check-servers: | $(AFTER_DEPS)
	+@$(MAKE_ALL) -s $(if $(ONLY),only-programs,$(SERVER_TESTS:%=$(B)/%) all)
	@$(BUILT_WITH) EVB_TEST_SCALE=$${EVB_TEST_SCALE-10} $(SKIP_REALTIME) \
	tests/variants/servers.sh $(or $(ONLY),$(SERVER_TESTS))

.PHONY: check-servers
