# What runs out, everywhere in turn: memory, system calls, descriptors. SCARCE_SEED.
SCARCE := $(patsubst %.c,$(B)/%.o,$(filter-out tests/soak/scarce/main.c,$(wildcard tests/soak/scarce/*.c)))

$(B)/it_scarce: $(SCARCE)
$(B)/it_scarce: HARNESS += $(SCARCE)

$(B)/soak_scarce: $(B)/tests/soak/scarce/main.o $(SCARCE) $(HARNESS) $(B)/libevbus.a
	$(call say,LD)$(TEST_LINK) -o $@ $^ $(TEST_LIBS)

soak-scarce: $(B)/soak_scarce
	@$(B)/soak_scarce

.PHONY: soak-scarce
