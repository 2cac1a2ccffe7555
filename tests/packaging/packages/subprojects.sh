#!/usr/bin/env bash
# subprojects.sh: the CMake and Meson projects of pkgconfig/README.md build hello.c with the library. Their git
# repository is this tree as it stands. B is the build folder, with the library built in it.
set -u
B=$(realpath "${B:-build}")
. tests/harness/check.sh
unset MAKEFLAGS MFLAGS MAKELEVEL MAKEOVERRIDES
tmp=$(mktemp -d) || exit 1
trap 'rm -rf "$tmp"' EXIT

block() { # block LANGUAGE NUMBER: of the README, with the address and the branch of our repository
    awk -v begin="\`\`\`$1" -v want="$2" '/^```$/ { on = 0 } on && n == want; $0 == begin { on = 1; n++ }' \
        pkgconfig/README.md | sed "s|https://example.org/libevbus.git|file://$tmp/evbus|"
}

repository() {
    mkdir "$tmp/evbus" && git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$tmp/evbus" &&
        git -C "$tmp/evbus" init -q -b main && git -C "$tmp/evbus" add -A &&
        git -C "$tmp/evbus" -c user.name=test -c user.email=test@localhost commit -qm test
}

project() { # project NAME FILE: a folder with hello.c, wrapper.cpp, and FILE from stdin
    mkdir "$tmp/$1" && cp examples/hello.c "$tmp/$1" && cat >"$tmp/$1/$2" &&
        printf '#include <evbus.hpp>\nint main() { evbus::bus bus; }\n' >"$tmp/$1/wrapper.cpp"
}

says_hello() { diff <(echo 'task.created 7') <("$@"); }

cmake_builds() { # cmake_builds NAME
    cmake -S "$tmp/$1" -B "$tmp/$1/build" && cmake --build "$tmp/$1/build" -j"$(pkgconfig/cpus.sh)"
}

in_cmake() {
    block cmake 1 | project cmake CMakeLists.txt &&
        printf '%s\n' 'enable_language(CXX)' 'set(CMAKE_CXX_STANDARD 17)' 'add_executable(wrapper wrapper.cpp)' \
            'target_link_libraries(wrapper PRIVATE evbus)' >>"$tmp/cmake/CMakeLists.txt" &&
        cmake_builds cmake && says_hello "$tmp/cmake/build/hello" && "$tmp/cmake/build/wrapper"
}

installed_in_cmake() {
    make -s install B="$B" PREFIX="$tmp/installed" && block cmake 2 | project found CMakeLists.txt &&
        PKG_CONFIG_PATH=$tmp/installed/lib/pkgconfig cmake_builds found &&
        LD_LIBRARY_PATH=$tmp/installed/lib says_hello "$tmp/found/build/hello"
}

in_meson() {
    local parts=$tmp/meson/subprojects
    block meson 1 | project meson meson.build && mkdir -p "$parts/packagefiles/evbus" &&
        printf '%s\n' "add_languages('cpp')" "executable('wrapper', 'wrapper.cpp', dependencies: dependency('evbus'))" \
            >>"$tmp/meson/meson.build" &&
        block ini 1 >"$parts/evbus.wrap" && block meson 2 >"$parts/packagefiles/evbus/meson.build" &&
        meson setup --wrap-mode=forcefallback "$tmp/meson/build" "$tmp/meson" && ninja -C "$tmp/meson/build" &&
        says_hello "$tmp/meson/build/hello"
}

check 'a git repository' repository
check 'CMake: built with the project' in_cmake
check 'CMake: the installed library' installed_in_cmake
check 'Meson: built with the project' in_meson
summary
