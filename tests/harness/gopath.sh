# shellcheck shell=bash
# gopath_go ARGUMENT...: go, for programs that import "evbus" (examples/go, with the library in the absolute path B)
# or Debian's Go packages. No module is downloaded.
gopath_go() {
    local root=$B/gopath
    mkdir -p "$root/src"
    [ -e "$root/src/evbus" ] || ln -sfn "$PWD/examples/go" "$root/src/evbus"
    sed -e "s|@PREFIX@|$PWD|; s|@INCLUDEDIR@|$PWD/include|; s|@LIBDIR@|$B|; s|@VERSION@|0|; /@PKGS@/d" \
        pkgconfig/evbus.pc.in >"$root/evbus.pc"
    GO111MODULE=off GOFLAGS='' GOPATH="$root:/usr/share/gocode:$(go env GOPATH)" PKG_CONFIG_PATH=$root \
        CGO_LDFLAGS="-g -O2 -Wl,-rpath,$B" go "$@"
}
