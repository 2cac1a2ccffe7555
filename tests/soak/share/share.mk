# Work that processes share, killed in its midst and judged from outside: claims, groups, leaders. make soak-claim,
# soak-group, soak-leader: SHARE_SEED, and SHARE_EVENTS, SHARE_KILLS, SHARE_RESTARTS, SHARE_TAKEOVERS where they apply.
SHARE := claim group leader
share_objects = $(patsubst %.c,$(B)/%.o,$(filter-out %_main.c,$(wildcard tests/soak/share/$1_*.c)))

define share_rules
$(B)/it_$1_soak: $(call share_objects,$1)
$(B)/it_$1_soak: HARNESS += $(call share_objects,$1)
$(B)/soak_$1: $(B)/tests/soak/share/$1_main.o $(call share_objects,$1) $(HARNESS) $(B)/libevbus.a
	$$(call say,LD)$$(TEST_LINK) -o $$@ $$^ $$(TEST_LIBS)
soak-$1: $(B)/soak_$1
	@$$<
endef
$(foreach kind,$(SHARE),$(eval $(call share_rules,$(kind))))

# These have such processes, too.
$(B)/it_clock $(B)/it_leader $(B)/it_poll: $(call share_objects,leader)
$(B)/it_clock $(B)/it_leader $(B)/it_poll: HARNESS += $(call share_objects,leader)

# Goes into other programs, without the flags of sanitizers.
$(B)/clock_ahead.so: tests/soak/share/clock_ahead.c
	$(call say,LD)$(CC) $(STD) $(WARN) -O1 -fPIC -shared -o $@ $<
$(B)/it_clock: $(B)/clock_ahead.so

.PHONY: $(SHARE:%=soak-%)
