# The targets install, install-lib and uninstall.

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
# Installed side by side in DOCDIR/examples, and in its folder ffi.
INSTALLED_EXAMPLES := $(wildcard examples/*.c) $(addprefix examples/deploy/,production.conf redis.conf users.acl) \
	examples/notifications/public/follow.js
FFI_EXAMPLES := examples/ffi/Service.cs examples/ffi/Service.java
# Pages may be built, too; make's own wildcard would not see those of this run.
MAN = $(eval MAN := $(shell ls man/*.[1-9] $(B)/man/*.[1-9] 2>/dev/null))$(MAN)
MAN_SECTIONS = $(sort $(patsubst .%,%,$(suffix $(MAN))))
INSTALLED = $(BINDIR)/evbus $(BINDIR)/evbus-gateway $(addprefix $(INCLUDEDIR)/,$(notdir $(HEADERS))) \
	$(addprefix $(LIBDIR)/,libevbus.a libevbus-test.a $(MODULE) $(SO_LINK) $(SONAME) $(SO)) \
	$(addprefix $(PKGCONFIGDIR)/,evbus.pc evbus-test.pc) $(addprefix $(CMAKEDIR)/,$(CMAKE_FILES)) \
	$(foreach n,$(MAN_SECTIONS),$(addprefix $(MANDIR)/man$n/,$(notdir $(filter %.$n,$(MAN))))) \
	$(addprefix $(DOCDIR)/examples/,$(notdir $(INSTALLED_EXAMPLES))) $(addprefix $(DOCDIR)/,$(FFI_EXAMPLES))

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
CMAKE_VALUES = $(foreach v,INCLUDEDIR LIBDIR CMAKEDIR SO,-e 's|@$v@|$($v)|') \
	-e 's|@SYSTEM_LIBS@|$(filter -latomic -liconv,$(shell cat $(B)/deps.ok))|'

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
	$(INSTALL) -m 644 $(INSTALLED_EXAMPLES) $(call to,$(DOCDIR)/examples)
	$(INSTALL) -m 644 $(FFI_EXAMPLES) $(call to,$(DOCDIR)/examples/ffi)

# Of folders, those that are libevbus's alone.
uninstall:
	$(REFUSE)rm -f $(foreach f,$(INSTALLED),$(call to,$f))
	@rmdir $(call to,$(LIBDIR)/cmake/evbus) $(call to,$(LIBDIR)/$(dir $(MODULE))) \
		$(call to,$(DOCDIR)/examples/ffi) $(call to,$(DOCDIR)/examples) $(call to,$(DOCDIR)) 2>/dev/null || :
