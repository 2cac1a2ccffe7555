# What differs between Linux, macOS and FreeBSD in the build: library names and linker flags. The differences in the
# code are in lib/base/platform*.
ifneq ($(filter 3.%,$(MAKE_VERSION)),)
$(error This is GNU make $(MAKE_VERSION), and libevbus needs 4.0 or later. On macOS: "brew install make", then run gmake)
endif

# The system that the compiler builds for: macos, freebsd or linux. Before `make deps` there may be no compiler.
system_of = $(if $(findstring darwin,$1)$(findstring Darwin,$1)$(findstring macos,$1),macos,$(if \
	$(findstring freebsd,$1)$(findstring FreeBSD,$1),freebsd,linux))
SYSTEM := $(call system_of,$(shell $(CC) -dumpmachine 2>/dev/null || uname -s))

# PORTABLE=1 builds the code of the other systems on Linux too, so that the tests can run that code.
PLATFORM_CFLAGS := $(if $(filter 1,$(PORTABLE)),-DEVB_PORTABLE)

# SO: the shared library's file. SONAME: the name that programs load. SO_LINK: the name that -levbus finds.
# LIB_LINK links the library, PROGRAM_LINK a program. Both drop unused code and data; PLATFORM_CODE compiles for that.
# $(call name_installed,FILE): the command that completes FILE, the installed copy of SO.
# MODULE: the store of memory://, relative to the library's folder. MODULE_LINK links it, and MODULE_REQUIRE makes a
# static program take it from libevbus-test.a.
MODULE := evbus-$(VERSION)/memory.so
ifeq ($(SYSTEM),macos)
MODULE_LINK := -dynamiclib
MODULE_REQUIRE := -Wl,-u,_evbus_memory_module
SO := libevbus.$(VERSION).dylib
SONAME := libevbus.0.dylib
SO_LINK := libevbus.dylib
# Programs are position-independent and undefined symbols are errors by default. The library has thread-local
# variables, so dlclose() never unloads it. Mach-O has no symbol versions: the visibility in evbus.h decides the exports.
PLATFORM_CODE :=
PROGRAM_LINK := -Wl,-dead_strip -Wl,-dead_strip_dylibs
LIB_LINK := $(PROGRAM_LINK) -dynamiclib -Wl,-install_name,@rpath/$(SONAME) -Wl,-headerpad_max_install_names \
	-Wl,-current_version,$(VERSION)
# A program records the library's install name. With the absolute path, it needs no run path.
INSTALL_NAME_TOOL ?= install_name_tool
name_installed = $(INSTALL_NAME_TOOL) -id '$(LIBDIR)/$(SONAME)' $1
ICONV_LIBS := -liconv
# Apple's unwinder fails on signed return addresses in arm64 code, and Apple's compiler probes the stack by default.
HARDEN_STACK := -fstack-protector-strong
ifeq ($(HIREDIS),static)
$(error HIREDIS=static is not supported on macOS, where a host's symbols cannot replace those of hiredis anyway)
endif
else
SO := libevbus.so.$(VERSION)
SONAME := libevbus.so.0
SO_LINK := libevbus.so
# With -z now, the procedure linkage table would only add a jump to each call.
PLATFORM_CODE := -ffunction-sections -fdata-sections -fno-plt
LINK := -Wl,--gc-sections -Wl,--as-needed -Wl,-z,relro -Wl,-z,now
PROGRAM_LINK := $(LINK) -pie
# nodelete: the library's threads and thread-exit handlers outlive a dlclose().
# FreeBSD defines `environ` in the program, not in libc, so a library cannot be linked there with -z defs.
DEFS_linux := -Wl,-z,defs
LIB_LINK := $(LINK) $(DEFS_$(SYSTEM)) -Wl,-z,nodelete -shared \
	-Wl,-soname,$(SONAME) -Wl,--version-script=lib/libevbus.map
MODULE_LINK = $(LINK) -shared $(if $(LUA_ARCHIVE),-Wl$(comma)--exclude-libs$(comma)ALL)
MODULE_REQUIRE := -Wl,-u,evbus_memory_module
name_installed = :
HARDEN_STACK := -fstack-protector-strong -fstack-clash-protection -fcf-protection -mbranch-protection=standard
endif
