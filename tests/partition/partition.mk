# Network partitions under the settings of evbus_scaling(7); see README.md in this folder.
check-partition: $(B)/chaos-process $(B)/chaos-detour.so $(if $(filter asan,$(WITH)),chaos-sanitized) \
		$(patsubst %,$(RB)/%/chaos-process,$(filter $(NEWEST_RELEASE),$(WITH)))
	@B=$(B) PYTHONPATH=tests/chaos python3 -B tests/partition/partition.py $(SEED_OPTIONS)

.PHONY: check-partition
