# The randomized test of everything together; see README.md in this folder.
# Processes of the newest release run beside the library under test.
CHAOS_PROGRAMS := $(B)/chaos-process $(RB)/$(NEWEST_RELEASE)/chaos-process $(B)/chaos-detour.so \
	$(B)/clock_ahead.so
CHAOS = B=$(B) python3 -B tests/chaos/main.py
SEED_OPTIONS = $(if $(SEED),--seed $(SEED)) $(if $(SEEDS),--seeds $(SEEDS)) $(if $(TOPOLOGY),--topology $(TOPOLOGY)) \
	$(if $(JOBS),--jobs $(JOBS)) $(if $(WITH),--with $(WITH)) $(if $(KEEP),--keep)

$(B)/chaos-process: tests/chaos/process.c $(B)/libevbus.a
	$(call say,LD)$(CC) $(PROGRAM_CFLAGS) $(PROGRAM_LINK) $(LDFLAGS) -o $@ $^ $(PKG_LIBS) -pthread

$(RB)/%/chaos-process: tests/chaos/process.c $(RB)/%/build/libevbus.so
	$(call released_member,$(@D)/include,$(@D)/build) -pthread

$(B)/chaos-detour.so: tests/chaos/detour.c $(call setting_files,CC)
	$(call say,LD)$(CC) $(STD) $(WARN) -O1 -fPIC -shared -o $@ $<

# In these programs, the bus leaves channels often: see outrun.c.
OUTRUN_OBJ := $(B)/tests/fixtures/outrun.o
OUTRUN_LINK := -Wl,--wrap=evb_laps_advance,--wrap=evb_stream_read_page
OUTRUN_TESTS := $(addprefix outrun_,it_replay it_replay_last it_caught_up it_history_recovery \
	it_history_faults it_durable it_leader it_resend)

$(B)/outrun_chaos-process: tests/chaos/process.c $(OUTRUN_OBJ) $(B)/libevbus.a
	$(call say,LD)$(CC) $(PROGRAM_CFLAGS) $(PROGRAM_LINK) $(OUTRUN_LINK) $(LDFLAGS) -o $@ $^ $(PKG_LIBS) -pthread

$(foreach s,$(INTEGRATION_SRC),$(eval $(B)/outrun_$(notdir $(s:.c=)): $(B)/$(s:.c=.o)))
$(OUTRUN_TESTS:%=$(B)/%): $(OUTRUN_OBJ) $(HARNESS) $(B)/libevbus.a
	$(call say,LD)$(TEST_LINK) $(OUTRUN_LINK) -o $@ $(filter-out %.a,$^) $(B)/libevbus.a $(TEST_LIBS)

check-outrun: $(CHAOS_PROGRAMS) $(B)/outrun_chaos-process $(OUTRUN_TESTS:%=$(B)/%) $(B)/evbus
	@$(SHORT_RUN) $(NO_REALTIME) tests/run.sh $(OUTRUN_TESTS)
	@$(CHAOS) --seeds $(or $(SEEDS),10) --with outrun

# With the flags of check-san, which shares the objects.
chaos-sanitized:
	+@$(MAKE_ALL) $(ASAN_BUILD) $(B)/asan/chaos-process

chaos: $(CHAOS_PROGRAMS) $(if $(filter asan,$(WITH)),chaos-sanitized) \
		$(if $(filter outrun,$(WITH)),$(B)/outrun_chaos-process) \
		$(patsubst %,$(RB)/%/chaos-process,$(filter $(NEWEST_RELEASE),$(WITH)))
	@$(CHAOS) $(if $(LOGS),--logs '$(LOGS)') $(SEED_OPTIONS)

# Seeds 3, 21 and 1029 have one server, 4 a Sentinel, 17 a sharded Cluster and 10019 an unsharded one.
# 1029 has all job features. 4, 17 and 1029 use ack=explicit. 17 and 21 have chains. 100000045 has a proxy
# and a rare type; its Redis needs a whole CPU after the last failover, so it runs alone. 100000004 keeps
# the default settings, and uses up the reserve.
check-chaos: $(CHAOS_PROGRAMS) chaos-sanitized
	@python3 -B tests/chaos/selftest.py
	@$(CHAOS) --seed 100000004 3 17 1029 10019 21 --jobs 4
	@$(CHAOS) --seed 100000045
	@$(CHAOS) --seed 4 --with asan

.PHONY: chaos check-chaos check-outrun chaos-sanitized
