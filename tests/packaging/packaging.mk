# Tests on other systems than this one. Each script describes its variables.

# Some of the programs of `make check`: ONLY='test_tls troubleshooting'.
ONLY_SCRIPTS = $(filter-out $(TESTS),$(ONLY))
check-only: | $(AFTER_DEPS)
	$(if $(ONLY),,$(error name the test programs, for example: make check-only ONLY='test_tls manual'))
	+@$(MAKE_ALL) $(if $V,,-s) all $(if $(ONLY_SCRIPTS),html $(B)/gen/config5) $(addprefix $(B)/,$(filter $(TESTS),$(ONLY)))
	@$(BUILT_WITH) EVB_TEST_SCALE=$${EVB_TEST_SCALE-30} tests/run.sh $(ONLY)

check-distros:
	@tests/packaging/distros.sh

check-arm64:
	@UNIT='$(or $(ONLY),$(UNIT))' tests/packaging/arm64.sh

check-containerfile:
	@tests/packaging/containerfile.sh

check-carried check-carried-all: wheel npm lib $(B)/evbus
	@$(BUILT_WITH) VERSION=$(VERSION) tests/packaging/carried.sh $(if $(filter %-all,$@),all)

check-packages: check-containerfile check-carried
check-packages-all: check-containerfile check-carried-all

.PHONY: check-carried check-carried-all check-only check-distros check-arm64 check-containerfile
