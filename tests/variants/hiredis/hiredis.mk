# with_hiredis FOLDER: a prefix for a command, whose pkg-config then prefers the hiredis that fetch.sh put there.
with_hiredis = PKG_CONFIG_PATH=$(abspath $1)/lib/pkgconfig$${PKG_CONFIG_PATH:+:$$PKG_CONFIG_PATH}

# The tests that depend on the version of hiredis, with the newest that can be downloaded. No version is named, and the
# last source does not change, so a source that moves or is unavailable does not fail the run.
HIREDIS_SOURCES := conda-forge sid trixie
HIREDIS_TESTS := test_resp test_resp_hiredis test_intake test_link test_hello test_shard it_hostile it_hostile_wire \
	it_guest_secrets it_doctor
HB := $(B)/newest-hiredis

$(HB)/hiredis/lib/pkgconfig/hiredis.pc:
	$(call say,GET,hiredis)tests/variants/hiredis/fetch.sh $(HB)/hiredis $(HIREDIS_SOURCES)

check-hiredis: $(HB)/hiredis/lib/pkgconfig/hiredis.pc | $(AFTER_DEPS)
	@echo "Testing with hiredis $$($(PKG_CONFIG) --modversion $<)."
	+@$(call with_hiredis,$(HB)/hiredis) $(MAKE_ALL) $(if $V,,-s) B=$(HB) CFLAGS=-O0 LTO= $(addprefix $(HB)/,$(HIREDIS_TESTS) evbus)
	@$(SHORT_RUN) B=$(HB) tests/run.sh $(HIREDIS_TESTS)

.PHONY: check-hiredis
