# The wheel and the npm package, and the library that they carry. $(CARRIED) becomes the folder libs/ of each.
CARRIED := $(B)/carried/libs
PYTHON ?= python3

# Linked statically, so the library needs only libc and OpenSSL. With CARRY= it uses the system's copies.
CARRY := hiredis libevent
installed_file = $(firstword $(wildcard $1))
# If set, the archives come only from this folder. Even with --sysroot, a native compiler finds the build machine's first.
ARCHIVE_DIR :=
system_archives = $(shell $(PKG_CONFIG) --variable=libdir $1)/$2 $(filter /%,$(shell $(CC) -print-file-name=$2))
archive_of = $(call installed_file,$(if $(ARCHIVE_DIR),$(ARCHIVE_DIR)/$2,$(call system_archives,$1,$2)))
LICENCE_ROOT :=
licence_of = $(call installed_file,$(addprefix $(LICENCE_ROOT)/usr/share/,licenses/$1/COPYING licenses/$1/LICENSE doc/$2/copyright))
ARCHIVE_hiredis = $(call archive_of,hiredis,libhiredis.a)
ARCHIVE_libevent = $(call archive_of,libevent,libevent.a)
ARCHIVE_libssl = $(call archive_of,libssl,libssl.a)
ARCHIVE_libcrypto = $(call archive_of,libcrypto,libcrypto.a)
LICENCE_hiredis = $(call licence_of,hiredis,libhiredis-dev)
LICENCE_libevent = $(call licence_of,libevent,libevent-dev)
LICENCE_lua = $(call licence_of,lua51,liblua5.1-0-dev)
LICENCE_openssl = $(call licence_of,openssl,libssl-dev) $(LICENCE_ROOT)/usr/share/common-licenses/Apache-2.0
CARRIED_LICENCES := $(addprefix $(CARRIED)/LICENSE.,$(patsubst libssl,openssl,$(filter-out libcrypto,$(CARRY))))
carried_file = $(or $($1_$2),$(error The package needs $3 of $2, which is not installed: run "make deps", or set $1_$2=FILE))

$(B)/carried/%.a: pkgconfig/carried.mk $(call setting_files,CC OBJCOPY PKG_CONFIG) | $(B)/deps.ok
	@mkdir -p $(@D)
	$(call say,GEN)$(OBJCOPY) $(foreach s,stderr arc4random arc4random_buf,--redefine-sym $s=evb_carried_$s) \
		$(call carried_file,ARCHIVE,$*,the static library) $@

$(CARRIED)/LICENSE.%: pkgconfig/carried.mk | $(B)/deps.ok
	@mkdir -p $(@D) && cat $(call carried_file,LICENCE,$*,the licence) >$@

$(B)/carried/carried.o: pkgconfig/carried.c $(RULES) $(LIB_SETTINGS) | $(B)/deps.ok
	@mkdir -p $(@D)
	$(call say,CC,$<)$(CC) $(LIB_CFLAGS) -fno-lto -c $< -o $@

# It neither uses nor replaces another copy in the process: the version script hides what it carries, -Bsymbolic
# binds its calls of evbus_*() to itself, and the soname is its own.
$(CARRIED)/libevbus.so: $(CARRY:%=$(B)/carried/%.a) $(B)/carried/carried.o $(OBJ) lib/libevbus.map \
		$(call setting_files,LDFLAGS LDLIBS) | $(CARRIED_LICENCES)
	@mkdir -p $(@D)
	$(call say,LD)$(CC) $(HARDEN) $(LTO) $(LIB_CODE) -fPIC $(CFLAGS) -g0 -s $(subst $(SONAME),libevbus-carried.so,$(LIB_LINK)) \
		-Wl,-Bsymbolic $(LDFLAGS) -o $@ $(filter %.o,$^) $(filter %.a,$^) \
		$(filter-out $(patsubst %,-l%,$(CARRY:lib%=%)),$(PKG_LIBS)) $(LDLIBS) -pthread

# An update of the system's archives must reach the next package.
$(foreach name,$(CARRY),$(eval $(B)/carried/$(name).a: $(if $(filter wheel npm check-carried%,$(MAKECMDGOALS)),$(ARCHIVE_$(name)))))

$(CARRIED)/$(MODULE): $(B)/$(MODULE)
	@mkdir -p $(@D)
	$(if $(LUA_ARCHIVE),@cp $(call carried_file,LICENCE,lua,the licence) $(CARRIED)/LICENSE.lua)
	$(call say,GEN)$(OBJCOPY) --strip-unneeded $< $@

# For pip, which also builds on machines without Lua.
carried: $(CARRIED)/libevbus.so $(if $(HAS_LUA),$(CARRIED)/$(MODULE))
	@:

wheel: $(CARRIED)/libevbus.so $(CARRIED)/$(MODULE)
	@mkdir -p $(PACKAGES)
	@$(PYTHON) -B examples/python/build_wheel.py $(CARRIED) $(PACKAGES)

# copy_binding LANGUAGE,FOLDER and npm_pack FOLDER,DESTINATION
copy_binding = rm -rf $2 && mkdir -p $2 && tar -C examples/$1 --exclude=node_modules -cf - . | tar -C $2 -xf - && cp COPYING $2/LICENSE
npm_pack = mkdir -p $2 && cd $1 && npm pack --loglevel=error --pack-destination '$(abspath $2)' >/dev/null && echo $2/evbus-$(VERSION).tgz

# npm refuses the package on another system, processor or C library.
npm: $(CARRIED)/libevbus.so $(CARRIED)/$(MODULE)
	@$(call copy_binding,node,$(B)/carried/npm) && cp -r $(CARRIED) $(B)/carried/npm/libs
	@cd $(B)/carried/npm && npm pkg set --json 'os=["linux"]' && npm pkg set "cpu[]=$$(node -p process.arch)" \
		"libc[]=$(if $(findstring musl,$(shell $(CC) -dumpmachine)),musl,glibc)"
	@$(call npm_pack,$(B)/carried/npm,$(PACKAGES))

.PHONY: carried wheel npm

include pkgconfig/portable/portable.mk
