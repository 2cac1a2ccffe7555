# libevbus. `make help` lists the targets. The order of SRC is the layering of the house: a file uses only
# headers and symbols of files that stand before it (make check-structure), and it is the order to read them in.

SRC := $(addprefix lib/base/, platform.c platform_fd.c ascii.c secret.c err.c alloc.c pool.c clock.c fork.c ending.c rand.c \
		sha1.c buf.c plain_text.c json.c json_path.c json_write.c last_resort.c log.c map.c \
		pending.c prefetch.c histogram.c metrics.c drop.c thread.c pin.c loop.c timer.c wait.c workers.c ahead.c) \
	$(addprefix lib/event/, match.c position.c event_uuid.c event.c event_cause.c event_number.c \
		codec_scan.c codec_cloud.c codec_write.c codec_own.c \
		codec.c bundle.c seen.c complete.c pack.c) \
	$(addprefix lib/config/, acl.c option.c moment.c encoding.c config_lines.c url.c hosts.c mistakes.c \
		config.c config_dump.c config_layers.c config_conflicts.c config_check.c form.c config_load.c) \
	$(addprefix lib/local/, fifo.c accumulator.c recent.c lanes.c flow.c sub.c sub_wait.c sub_backlog.c sub_handle.c shortage.c \
		sub_flow.c follow_up.c pull.c call.c explicit.c retrier.c parking.c queue_pending.c queue.c queue_subs.c shapes.c \
		snapshot.c registry.c) \
	$(addprefix lib/redis/conn/, resp.c error.c intake.c tls_library.c tls_pem.c tls_files.c tls.c memory.c socket.c link.c dns.c race.c \
		password_file.c hello.c fault.c conn.c subs.c script.c args.c denial.c asks.c) \
	$(addprefix lib/redis/topology/, slot.c trunk.c dialer.c cluster_slots.c cluster.c sentinel_link.c sentinel.c target.c) \
	$(addprefix lib/redis/outbox_file/, ring_record.c ring_file.c ring_scan.c ring.c ring_open.c) \
	$(addprefix lib/redis/outbox/, item.c window.c account.c tail.c spool.c type_counts.c id_index.c outbox.c \
		outbox_cancel.c \
		outbox_write.c outbox_overtake.c outbox_rewind.c outbox_reply.c) \
	$(addprefix lib/redis/history/, stream.c cursor.c receipts.c pacing.c reader.c server_clock.c recovery.c) \
	lib/redis/group_index.c \
	$(addprefix lib/redis/shard/, heart.c shard_cluster.c shard_role.c shard_server.c shard.c shard_pump.c access.c) \
	$(addprefix lib/redis/side/, blocking.c master_link.c key_router.c) \
	$(addprefix lib/bus/, partition.c acked.c bus.c backpressure.c own_writes.c operation.c sub_options.c feature.c cycle.c watchdog.c states.c notices.c drops.c flow_control.c interest.c deliver.c publish.c receive.c recover.c rollback.c tell.c \
		started.c simulate_bus.c simulate.c health.c subscribe.c report.c metrics_text.c connect.c flush.c close.c \
		restore_outbox.c dating.c open.c default.c) \
	$(addprefix lib/features/, features.c poll.c) \
	$(addprefix lib/features/dropped/, drop_record.c drop_gap.c) \
	$(addprefix lib/features/claim/, key_lease.c key_lease_route.c claim_state.c claim_event.c claim_sub.c claim_key.c claim.c) \
	$(addprefix lib/features/batch/, batch_join.c batch.c) \
	$(addprefix lib/features/replay/, progress.c replay_last.c bookmark.c start.c replay_state.c \
		replay_resumable.c replay_final.c replay.c) \
	$(addprefix lib/features/lease/, name_lease.c hand_over.c backoff.c lease.c durable.c leader.c) \
	$(addprefix lib/features/request/, request.c reply.c) \
	$(addprefix lib/features/query/, query.c history.c) \
	$(addprefix lib/features/group/, group_stream.c group_batch.c group_dead_store.c \
		group_dead_letter.c group_hand.c group_state.c \
		group_feed.c \
		group_retry.c group_settle.c group_timeout.c group_simulation.c group_trial.c group_deliver.c group_reclaim.c \
		group_pending.c group_conflict.c group_announce.c group_read.c group_share.c \
		group.c) \
	$(addprefix lib/features/admin/, admin.c admin_control.c admin_job_row.c admin_dead.c admin_rows.c \
		admin_registry.c admin_groups.c admin_holder.c admin_durables.c admin_jobs.c \
		admin_cancel.c admin_job_control.c admin_skip.c) \
	$(addprefix lib/features/status/, status_state.c status_parse.c status_report.c status_list.c status.c) \
	$(addprefix lib/features/http/, http_server.c http.c) \
	lib/features/later.c \
	$(addprefix lib/features/queue/, queue_answer.c queue_log.c)
# A new feature needs no row above unless another one uses it.
SRC += $(filter-out $(SRC),$(wildcard lib/features/*.c lib/features/*/*.c))
# These do no work for each event, so a build with -O2 optimizes them for size.
COLD_SRC := lib/config/% $(addprefix lib/features/, admin/% dropped/% http/% status/%) \
	$(addprefix lib/bus/, close.c connect.c health.c interest.c metrics_text.c notices.c open.c recover.c report.c rollback.c \
		simulate.c states.c sub_options.c subscribe.c tell.c simulate_bus.c) \
	$(addprefix lib/redis/conn/, denial.c dns.c fault.c hello.c password_file.c race.c tls_files.c tls_pem.c) \
	$(addprefix lib/redis/topology/, cluster.c cluster_slots.c dialer.c sentinel.c sentinel_link.c) \
	lib/redis/shard/shard_role.c lib/redis/shard/shard_server.c lib/redis/outbox_file/ring_open.c \
	$(addprefix lib/features/group/, group_announce.c group_conflict.c group_dead_store.c group_reclaim.c \
		group_simulation.c) \
	$(addprefix lib/features/, lease/lease.c replay/bookmark.c replay/replay_final.c replay/replay_last.c)

# A short line a file, none with make -s; V=1 shows the commands.
say = $(if $V,,@$(if $(findstring s,$(firstword -$(MAKEFLAGS))),,printf '  %-4s %s\n' $1 '$(or $2,$@)'; ))

PKG_CONFIG ?= pkg-config
OBJCOPY ?= objcopy
B := build$(if $(filter 1,$(PORTABLE)),/portable)

# The version is written once, in evbus.h: 0xMMmmpp.
VERSION := $(shell sed -nE 's/^.define EVBUS_VERSION_NUMBER 0x(..)(..)(..)( .*)?$$/0x\1 0x\2 0x\3/p' \
	include/evbus.h | xargs printf '%d.%d.%d')

PKGS := hiredis libevent openssl
# HIREDIS=static: libevbus.so has hiredis inside, out of sight. A host that exports functions of the same names, as
# redis-server does, cannot put its own in their place then. Takes a libhiredis.a that is position-independent.
HIREDIS ?= shared
CFLAGS ?= -O2 -g
TUNE :=
LTO := unset
.DEFAULT_GOAL := all
include pkgconfig/settings.mk
include pkgconfig/platform.mk

WARN := -Wall -Wextra -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wformat=2 -Wvla
# Hardening is what the compiler has nothing to say against, given the flags of whoever builds: fortification needs
# optimization, and theirs counts. Asked once, when the first recipe needs it. Sanitizers have their own checks.
takes = $(shell said=$$($(CC) $1 $(CPPFLAGS) $(CFLAGS:--coverage=) -include stdlib.h -x c -c /dev/null -o /dev/null 2>&1) && \
	! echo "$$said" | grep -q -e '$(patsubst -D%,%,$(firstword $(subst =, ,$1)))' && echo $1)
HARDEN_ALL = $(or $(call takes,-D_FORTIFY_SOURCE=3),$(call takes,-D_FORTIFY_SOURCE=2)) \
	$(foreach f,$(HARDEN_STACK),$(call takes,$f))
HARDEN = $(eval HARDEN := $(if $(findstring sanitize,$(CPPFLAGS) $(CFLAGS)),,$(HARDEN_ALL)))$(HARDEN)
# TUNE=1, for recent x86-64 processors: prefetch for writing, and clear small structures with vector moves, because
# gcc's default instruction is slow to start.
TUNING = $(eval TUNING := $(if $(filter 1,$(TUNE)),$(call takes,-mprfchw) \
	$(call takes,-mmemset-strategy=vector_loop:512:noalign$(comma)libcall:-1:noalign)))$(TUNING)
# gcc would move each function's error paths to a section of their own, where they need a second unwind entry.
# With sanitizers, size does not matter, and the many sections would slow the linker.
LIB_CODE = $(eval LIB_CODE := $(if $(findstring sanitize,$(CPPFLAGS) $(CFLAGS)),, \
	$(PLATFORM_CODE) $(call takes,-fno-reorder-blocks-and-partition)))$(LIB_CODE)
comma := ,
# To the compiler the files of lib/ are one program, if it can put that beside the usual form into an object (gcc). It
# makes libevbus.so of it; the archive has the usual form alone, which every compiler and version of it can link.
ifeq ($(LTO),unset)
LTO = $(eval LTO := $(if $(findstring sanitize,$(CPPFLAGS) $(CFLAGS)),, \
	$(call takes,-ffat-lto-objects -flto=$(CPUS))))$(LTO)
endif
# Asked for when the first recipe runs, not when make starts: `make deps demo` installs them in between.
PKG_CFLAGS = $(eval PKG_CFLAGS := $(shell $(PKG_CONFIG) --cflags $(PKGS)))$(PKG_CFLAGS)
PKG_LIBS = $(eval PKG_LIBS := $(shell $(PKG_CONFIG) --libs $(PKGS)))$(PKG_LIBS)
SO_LIBS = $(if $(HIREDIS_INSIDE),$(patsubst -lhiredis,-l:libhiredis.a,$(PKG_LIBS)),$(PKG_LIBS))
# The tool, the examples and the tests read JSON with jansson; the library does without.
JSON_CFLAGS = $(eval JSON_CFLAGS := $(shell $(PKG_CONFIG) --cflags jansson))$(JSON_CFLAGS)
JSON_LIBS = $(eval JSON_LIBS := $(shell $(PKG_CONFIG) --libs jansson))$(JSON_LIBS)
STD := -std=c11 -D_GNU_SOURCE -pthread $(PLATFORM_CFLAGS)
LIB_CFLAGS = $(STD) $(WARN) $(HARDEN) $(TUNING) $(LTO) $(LIB_CODE) -fPIC -fvisibility=hidden -Iinclude -iquote lib \
	-DEVB_VERSION='"$(VERSION)"' $(PKG_CFLAGS) $(CPPFLAGS) $(CFLAGS)
FOR_SIZE = $(if $(filter $(COLD_SRC),$<),$(if $(filter -O2,$(lastword $(filter -O%,$(CFLAGS)))),-Os))

OBJ := $(SRC:%.c=$(B)/%.o) $(B)/gen/scripts.o
EXAMPLES := $(patsubst examples/%.c,$(B)/%,$(wildcard examples/*.c))
TOOL_OBJ := $(patsubst %.c,$(B)/%.o,$(wildcard examples/tools/evbus/*.c examples/tools/evbus/*/*.c))
GATEWAY_OBJ := $(patsubst %.c,$(B)/%.o,$(wildcard examples/tools/gateway/*.c))
SHARED_TOOL_OBJ := $(addprefix $(B)/examples/tools/evbus/, arguments.o flow.o)

all: lib $(if $(TOOL_OBJ),$(B)/evbus) $(EXAMPLES) gateway testing $(B)/man.ok

lib: $(B)/libevbus.a $(B)/$(SO_LINK) $(B)/evbus-ffi.h

help:
	@echo 'make               the library, the tool, the examples and the gateway'
	@echo 'make lib           only the library; HIREDIS=static puts hiredis inside it'
	@echo 'make deps          installs what building and testing need, from the system'
	@echo 'make deps-build    only what building needs; deps-all: what all tests need'
	@echo 'make demo          the main job in ten seconds'
	@echo 'make check         the tests, which start their own Redis servers'
	@echo 'make check-only ONLY="test_tls manual"   only these test programs'
	@echo 'make lint          the linters'
	@echo 'make man           regenerates the guides; make html: the manual for browsers'
	@echo 'make install       into PREFIX (/usr/local) under DESTDIR; see also LIBDIR,'
	@echo '                   BINDIR, INCLUDEDIR, MANDIR, DOCDIR, PKGCONFIGDIR, CMAKEDIR'
	@echo 'make install-lib   only the library, with headers, pkg-config and CMake files'
	@echo 'make uninstall     removes what install put there; give it the same variables'
	@echo 'make clean         removes the build folder'
	@echo
	@echo 'B=FOLDER builds there instead of in build/. V=1 shows the commands.'
	@echo 'TUNE=1 tunes for recent x86-64 processors. A change of CC, CFLAGS, CPPFLAGS,'
	@echo 'LDFLAGS or the version of hiredis rebuilds what it affects.'
	@echo
	@echo 'Longer tests, sanitizers, coverage and benchmarks: tests/README.md'
	@echo 'Packages, cross builds, CMake and Meson:           pkgconfig/README.md'

deps:
	@./pkgconfig/install-deps.sh

deps-build:
	@./pkgconfig/install-deps.sh --build

deps-all:
	@./pkgconfig/install-deps.sh --all

# A sub-make with one job for each usable CPU, unless -j was given. Its recipe line needs a leading +.
CPUS = $(eval CPUS := $(shell sh pkgconfig/cpus.sh))$(CPUS)
MAKE_ALL = $(MAKE) --no-print-directory $(if $(filter -j%,$(MAKEFLAGS)),,-j$(CPUS))

# With `make -j deps check` nothing is compiled before the packages are there.
AFTER_DEPS := $(filter deps deps-build deps-all,$(MAKECMDGOALS))

# It keeps for evbus.pc what a static program links besides.
$(B)/deps.ok: Makefile $(call setting_files,PKG_CONFIG HIREDIS_VERSION) | $(AFTER_DEPS)
	@lacks=; for need in 'hiredis >= 0.14' $(filter-out hiredis,$(PKGS)); do \
	$(PKG_CONFIG) --exists "$$need" || lacks="$$lacks, $$need"; done; \
	[ -z "$$lacks" ] || { echo "libevbus needs$${lacks#,}, which $(PKG_CONFIG) does not find: run \"make deps-build\"." >&2; exit 1; }
	@mkdir -p $(B) && $(PKG_CONFIG) --static --libs $(PKGS) >$@

$(B)/jansson.ok: | $(B)/deps.ok
	@$(PKG_CONFIG) --exists jansson || { \
	echo 'The tool, the examples and the tests need jansson: run "make deps-build". "make lib" does without.' >&2; \
	exit 1; }
	@touch $@

$(B)/lib/%.o: lib/%.c Makefile $(LIB_SETTINGS) | $(B)/deps.ok
	@mkdir -p $(@D)
	$(call say,CC,$<)$(CC) $(LIB_CFLAGS) $(FOR_SIZE) -MMD -MP -c $< -o $@

# The scripts that run in Redis become one C file.
$(B)/gen/scripts.c: lib/redis/scripts/embed.awk lib/redis/conn/script.h Makefile \
		$(wildcard lib/redis/scripts/*/*.lua lib/redis/scripts/*/includes/*.lua)
	@mkdir -p $(@D)
	$(call say,GEN)awk -f $< lib/redis/conn/script.h >$@

$(B)/gen/scripts.o $(B)/gen/scripts_declared.o: %.o: %.c $(LIB_SETTINGS) | $(B)/deps.ok
	$(call say,CC,$<)$(CC) $(LIB_CFLAGS) -MMD -MP -c $< -o $@

# Programs depend on the archive, so a change of LDFLAGS relinks them.
$(B)/libevbus.a: $(OBJ) $(call setting_files,AR OBJCOPY LDFLAGS)
	@rm -f $@
	$(call say,AR)$(AR) rcs $@ $(OBJ)
	$(if $(LTO),@$(OBJCOPY) --wildcard -R '.gnu.lto_*' -R '.gnu.debuglto_*' $@)

HIREDIS_INSIDE := $(filter static,$(HIREDIS))
$(B)/$(SO): $(OBJ) lib/libevbus.map $(call setting_files,HIREDIS LDFLAGS)
	$(call say,LD)$(CC) $(HARDEN) $(LTO) $(LIB_CODE) -fPIC $(CFLAGS) $(LIB_LINK) $(LDFLAGS) -o $@ $(OBJ) $(SO_LIBS) -pthread

$(B)/$(SO_LINK): $(B)/$(SO)
	@ln -sf $(SO) $(B)/$(SONAME)
	@ln -sf $(SONAME) $@

# evbus.h as LuaJIT, cffi and bindgen read it: without directives and comments, and with C's own names of types.
$(B)/evbus-ffi.h: include/evbus.h Makefile | $(B)/deps.ok
	$(call say,GEN)sed '/^#include/d; s/int64_t/long long/g; s/size_t/unsigned long/g' $< | $(CC) -E -P -U__GNUC__ -x c -o $@ -

# Programs that use only the public header, as anybody's would. Some also include headers of the library's dependencies.
PROGRAM_CFLAGS = $(STD) $(WARN) $(HARDEN) -fPIE -Iinclude $(PKG_CFLAGS) $(CPPFLAGS) $(CFLAGS)

$(B)/examples/%.o: examples/%.c Makefile $(COMPILE_SETTINGS) | $(B)/jansson.ok
	@mkdir -p $(@D)
	$(call say,CC,$<)$(CC) $(PROGRAM_CFLAGS) $(JSON_CFLAGS) -MMD -MP -c $< -o $@

$(B)/evbus: $(TOOL_OBJ) $(B)/libevbus.a
	$(call say,LD)$(CC) $(CFLAGS) $(PROGRAM_LINK) $(LDFLAGS) -o $@ $^ $(PKG_LIBS) $(JSON_LIBS) $(ICONV_LIBS) -pthread

$(EXAMPLES): $(B)/%: $(B)/examples/%.o $(B)/libevbus.a
	$(call say,LD)$(CC) $(CFLAGS) $(PROGRAM_LINK) $(LDFLAGS) -o $@ $< $(STORE_LINK) $(B)/libevbus.a $(PKG_LIBS) $(JSON_LIBS) -pthread

# The gateway is optional: it is built where libwebsockets is.
gateway: $(B)/libevbus.a | $(B)/jansson.ok
	+@! $(PKG_CONFIG) --exists libwebsockets || $(MAKE) --no-print-directory gateway-program

gateway-program: $(B)/evbus-gateway
	@:

WEB_CFLAGS = $(eval WEB_CFLAGS := $(shell $(PKG_CONFIG) --cflags libwebsockets))$(WEB_CFLAGS)
WEB_LIBS = $(eval WEB_LIBS := $(shell $(PKG_CONFIG) --libs libwebsockets))$(WEB_LIBS)
$(GATEWAY_OBJ): PROGRAM_CFLAGS += $(WEB_CFLAGS)

$(B)/evbus-gateway: $(GATEWAY_OBJ) $(SHARED_TOOL_OBJ) $(B)/libevbus.a
	$(call say,LD)$(CC) $(CFLAGS) $(PROGRAM_LINK) $(LDFLAGS) -o $@ $^ $(PKG_LIBS) $(JSON_LIBS) $(WEB_LIBS) -pthread

# evbus_config(5) comes from its template and the table of settings; make check compares.
$(B)/gen/config5: man/config5.c $(B)/libevbus.a Makefile
	@mkdir -p $(@D)
	$(call say,LD)$(CC) $(LIB_CFLAGS) $(PROGRAM_LINK) $(LDFLAGS) -MMD -MP -MT $@ -MF $@.d -o $@ $< $(B)/libevbus.a $(PKG_LIBS) -pthread

# The roff form of the guides and the Markdown form of the C reference are committed: only this target needs pandoc.
man: $(B)/gen/config5
	$(B)/gen/config5 man/evbus_config.5.in >$(B)/evbus_config.5.md
	mv $(B)/evbus_config.5.md man/evbus_config.5.md
	@man/roff.sh
	@man/markdown.sh

demo: | $(AFTER_DEPS)
	+@$(MAKE_ALL) $(B)/evbus
	@$(B)/evbus demo

# A link for each function that shares a page, so that man(1) finds it: to be installed beside man/*.3.
$(B)/man.ok: $(wildcard man/*.3) Makefile
	@rm -rf $(B)/man && mkdir -p $(B)/man
	@awk -v to=$(B)/man/ '/^\.Sh/ { on = $$2 == "NAME" } \
	on && $$1 == ".Nm" && FILENAME != "man/" $$2 ".3" { \
		file = to $$2 ".3"; print ".so man3/" substr(FILENAME, 5) > file; close(file) }' $(filter %.3,$^)
	@touch $@

# ---- installation ----
# All of it stands in INSTALLED, which uninstall removes. A packager gives PREFIX, DESTDIR and, where libraries have
# a folder of their own (/usr/lib/x86_64-linux-gnu, /usr/lib64), LIBDIR.
INSTALL ?= install
PREFIX ?= /usr/local
BINDIR ?= $(PREFIX)/bin
INCLUDEDIR ?= $(PREFIX)/include
LIBDIR ?= $(PREFIX)/lib
PKGCONFIGDIR ?= $(LIBDIR)/pkgconfig
CMAKEDIR ?= $(LIBDIR)/cmake/evbus
MANDIR ?= $(PREFIX)/share/man
DOCDIR ?= $(PREFIX)/share/doc/libevbus

HEADERS := include/evbus.h include/evbus_test.h include/evbus_jansson.h include/evbus_libevent.h $(B)/evbus-ffi.h include/evbus.hpp
CMAKE_FILES := evbus-config.cmake evbus-config-version.cmake
# Pages may be built, too; make's own wildcard would not see those of this run.
MAN = $(eval MAN := $(shell ls man/*.[1-9] $(B)/man/*.[1-9] 2>/dev/null))$(MAN)
MAN_SECTIONS = $(sort $(patsubst .%,%,$(suffix $(MAN))))
INSTALLED = $(BINDIR)/evbus $(BINDIR)/evbus-gateway $(addprefix $(INCLUDEDIR)/,$(notdir $(HEADERS))) \
	$(addprefix $(LIBDIR)/,libevbus.a libevbus-test.a $(MODULE) $(SO_LINK) $(SONAME) $(SO)) \
	$(addprefix $(PKGCONFIGDIR)/,evbus.pc evbus-test.pc) $(addprefix $(CMAKEDIR)/,$(CMAKE_FILES)) \
	$(foreach n,$(MAN_SECTIONS),$(addprefix $(MANDIR)/man$n/,$(notdir $(filter %.$n,$(MAN))))) \
	$(patsubst %,$(DOCDIR)/%,$(wildcard examples/*.c)) $(DOCDIR)/examples/production.conf

# Folders go into evbus.pc, which no space survives; DESTDIR does not.
REFUSE = $(foreach d,PREFIX BINDIR INCLUDEDIR LIBDIR PKGCONFIGDIR CMAKEDIR MANDIR DOCDIR, \
	$(if $(or $(filter-out /%,$($d)),$(word 2,$($d))),$(error $d=$($d): give an absolute path without spaces)))
under_prefix = $(patsubst $(PREFIX)/%,$${prefix}/%,$1)
to = '$(DESTDIR)$1'

# Not `install -d`, which changes the mode of existing folders.
make_folders = $(REFUSE)umask 022 && mkdir -p $(foreach d,$1,$(call to,$d))

# install_template NAME,FOLDER,SED_OPTIONS: from pkgconfig/NAME.in.
install_template = sed -e 's|@VERSION@|$(VERSION)|' $3 pkgconfig/$1.in >$(call to,$2/$1) && chmod 644 $(call to,$2/$1)
PC_VALUES = -e 's|@PREFIX@|$(PREFIX)|' $(foreach v,INCLUDEDIR LIBDIR,-e 's|@$v@|$(call under_prefix,$($v))|')
CMAKE_VALUES = $(foreach v,INCLUDEDIR LIBDIR CMAKEDIR SO,-e 's|@$v@|$($v)|')

install-lib: lib
	$(call make_folders,$(INCLUDEDIR) $(LIBDIR) $(PKGCONFIGDIR) $(CMAKEDIR))
	$(INSTALL) -m 644 $(HEADERS) $(call to,$(INCLUDEDIR))
	$(INSTALL) -m 644 $(B)/libevbus.a $(call to,$(LIBDIR))
	$(INSTALL) -m 755 $(B)/$(SO) $(call to,$(LIBDIR))
	@$(call name_installed,$(call to,$(LIBDIR)/$(SO)))
	ln -sf $(SO) $(call to,$(LIBDIR)/$(SONAME))
	ln -sf $(SONAME) $(call to,$(LIBDIR)/$(SO_LINK))
	$(call install_template,evbus.pc,$(PKGCONFIGDIR),$(PC_VALUES) -e "s|@STATIC_LIBS@|$$(cat $(B)/deps.ok)|")
	$(foreach f,$(CMAKE_FILES),$(call install_template,$f,$(CMAKEDIR),$(CMAKE_VALUES)) &&) :

# The optional parts are installed if they have been built.
install: $(B)/evbus $(B)/man.ok $(wildcard $(B)/evbus-gateway) install-lib
	$(call make_folders,$(sort $(dir $(INSTALLED))))
	$(INSTALL) -m 755 $(B)/evbus $(wildcard $(B)/evbus-gateway) $(call to,$(BINDIR))
	[ ! -e $(B)/libevbus-test.a ] || { $(INSTALL) -m 644 $(B)/libevbus-test.a $(call to,$(LIBDIR)) && \
	$(call install_template,evbus-test.pc,$(PKGCONFIGDIR),$(PC_VALUES) -e "s|@LUA@|$$(cat $(B)/lua.name)|" \
		-e 's|@MODULE_REQUIRE@|$(MODULE_REQUIRE)|'); }
	[ ! -e $(B)/$(MODULE) ] || $(INSTALL) -m 755 $(B)/$(MODULE) $(call to,$(LIBDIR)/$(MODULE))
	$(foreach n,$(MAN_SECTIONS),$(INSTALL) -m 644 $(filter %.$n,$(MAN)) $(call to,$(MANDIR)/man$n) &&) :
	$(INSTALL) -m 644 $(wildcard examples/*.c) examples/deploy/production.conf $(call to,$(DOCDIR)/examples)

# Of folders, those that are libevbus's alone.
uninstall:
	$(REFUSE)rm -f $(foreach f,$(INSTALLED),$(call to,$f))
	@rmdir $(call to,$(LIBDIR)/cmake/evbus) $(call to,$(LIBDIR)/$(dir $(MODULE))) \
		$(call to,$(DOCDIR)/examples) $(call to,$(DOCDIR)) 2>/dev/null || :

include man/html.mk
include examples/tools/gateway/dashboard/dashboard.mk
include lib/testing/testing.mk
include tests/tests.mk
include pkgconfig/packages.mk
include pkgconfig/carried.mk
include tests/packaging/packaging.mk

# The search for built-in rules that could remake each dependency file would take most of make's own time.
.SUFFIXES:
$(B)/%.d: ;
.SECONDARY:
.DELETE_ON_ERROR:
.PHONY: all lib gateway gateway-program anew help deps deps-build deps-all man demo install install-lib uninstall clean

clean:
	rm -rf $(B)

-include $(OBJ:.o=.d) $(wildcard $(B)/gen/*.d $(foreach depth,* */* */*/* */*/*/*,$(B)/tests/$(depth).d $(B)/examples/$(depth).d))
