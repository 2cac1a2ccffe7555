# Tests on other systems than this one. Each script describes its variables.

check-distros:
	@tests/packaging/distros.sh

# The code that depends most on the processor. ONLY='$(UNIT)' runs all unit tests.
ARM_TESTS = $(notdir $(basename $(filter $(addprefix tests/unit/,base/% event/% redis/outbox_file/%),$(UNIT_SRC)))) \
	test_spool
check-arm64 check-armhf: check-%:
	@tests/packaging/arm.sh $* $(or $(ONLY),$(ARM_TESTS))

check-containerfile:
	@tests/packaging/containerfile.sh

check-carried check-carried-all: wheel npm lib $(B)/evbus
	@$(BUILT_WITH) VERSION=$(VERSION) tests/packaging/carried.sh $(if $(filter %-all,$@),all)

check-portable: override PYPI_NAME := libevbus
check-portable: portable-packages lib
	@$(BUILT_WITH) VERSION=$(VERSION) tests/packaging/portable.sh

check-packages: check-carried
check-packages-all: check-containerfile check-carried-all

.PHONY: check-carried check-carried-all check-portable check-distros check-arm64 check-armhf check-containerfile
