# The ways in which programs end, with delayed threads; see "Rare schedules" in ../README.md.

# Preloaded into other programs, so it is built without sanitizers.
$(B)/jitter.so: tests/jitter/jitter.c $(call setting_files,CC)
	$(call say,LD)$(CC) $(STD) $(WARN) -O1 -fPIC -shared -o $@ $< -ldl

$(B)/jitter-endings: $(B)/tests/jitter/endings.o $(B)/libevbus.a
	$(call say,LD)$(TEST_LINK) -o $@ $^ $(TEST_LIBS)

check-jitter: | $(AFTER_DEPS)
	+@$(MAKE_ALL) $(if $V,,-s) lib $(B)/jitter.so $(B)/jitter-endings \
		$(if $(filter node%,$(or $(ONLY),node)),$(B)/languages/node/driver)
	@B=$(B) python3 -B tests/jitter/run.py --seed $(or $(SEED),1) --seeds $(or $(SEEDS),20) $(ONLY)

.PHONY: check-jitter
