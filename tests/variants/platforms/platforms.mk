# What can be tested of other systems on Linux. `make PORTABLE=1 check` runs their code; see pkgconfig/platform.mk.
CROSS_TARGETS := aarch64-macos x86_64-freebsd
# ZIG=PATH uses an installed zig, 0.15 or later, instead of downloading the newest of conda-forge.
ZIG ?= $(B)/zig/tree/bin/zig

$(B)/zig/tree/bin/zig:
	$(call say,GET,zig)tests/harness/fetch_conda.sh $(B)/zig 'zig>=0.15' || \
		{ echo 'ZIG=PATH uses an installed zig.' >&2; exit 1; }

# Compiles and links everything but the tests, with warnings as errors. Nothing is run.
check-cross: $(CROSS_TARGETS:%=check-cross-%)

$(CROSS_TARGETS:%=check-cross-%): check-cross-%: $(filter $(B)/zig/%,$(ZIG)) $(LLHTTP_DOWNLOAD) | $(AFTER_DEPS)
	@$(WITH_LLHTTP) tests/variants/platforms/sysroot.sh $(B)/$*/sysroot $* $(ZIG)
	+@$(call with_sysroot,$(B)/$*) AR=$(abspath $(B)/$*)/sysroot/ar CPPFLAGS=-Werror check-cross-programs
	@echo '$*: compiled and linked without warnings; nothing was run.'

check-cross-programs: lib $(B)/evbus $(EXAMPLES) gateway-program testing-programs $(B)/shared/evbus
	@:

# The unit tests with musl as the C library. Each program that is left out has one or two tests that assume glibc: its
# error messages, mallinfo2(), its stack size, or a hiredis that is a shared library.
MUSL_LEFT_OUT := test_dns test_err test_link test_pool test_resp_hiredis test_shard test_target test_workers
MUSL_TESTS = $(or $(ONLY),$(filter-out $(MUSL_LEFT_OUT),$(UNIT)))
check-musl: | $(AFTER_DEPS)
	@tests/variants/platforms/sysroot.sh $(B)/musl/sysroot musl
	+@$(call with_sysroot,$(B)/musl) TEST_LD= $(addprefix $(B)/musl/,$(call programs_of,$(MUSL_TESTS)))
	@$(SHORT_RUN) B=$(B)/musl tests/run.sh $(MUSL_TESTS)
	@echo 'Not run with musl: $(MUSL_LEFT_OUT)'

# with_sysroot FOLDER: a make that builds in FOLDER, with the compiler and libraries of FOLDER/sysroot.
with_sysroot = PKG_CONFIG_PATH= PKG_CONFIG_LIBDIR=$(abspath $1)/sysroot/lib $(MAKE_ALL) $(if $V,,-s) B=$1 \
	CC=$(abspath $1)/sysroot/cc CFLAGS=-O0 LTO=

.PHONY: check-cross $(CROSS_TARGETS:%=check-cross-%) check-cross-programs check-musl
