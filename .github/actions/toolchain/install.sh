#!/usr/bin/env bash
# install.sh FOLDER: puts conda-forge's GCC 16 and CMake 4.4 into FOLDER/bin. This GCC uses the headers and libraries of
# Debian 12 on x86-64. Needs micromamba; run it from the top of the repository.
set -eu
top=$(realpath -m "$1")
gcc=$top/gcc/tree

# Without dependencies, which would include another C library.
tests/harness/fetch_conda.sh "$top/gcc" --no-deps {gcc_impl,gxx_impl,libgcc-devel,libstdcxx-devel}_linux-64=16 \
    {libgcc,libstdcxx,libsanitizer}=16 {binutils,ld}_impl_linux-64
tests/harness/fetch_conda.sh "$top/cmake" cmake=4.4

# conda-forge's specs give each program a run path. These instead add Debian's multiarch folders, and the thread
# functions that the static libstdc++ refers to only weakly.
cat >"$(echo "$gcc"/lib/gcc/*/16.*)/specs" <<END
$("$gcc/bin/x86_64-conda-linux-gnu-gcc" -dumpspecs)

*multilib:
.:../lib:x86_64-linux-gnu ;

*lib:
+ %{static:$(printf -- '-u pthread_%s ' create join detach once key_create {get,set}specific cond_{wait,signal,broadcast,destroy})}

END

mkdir -p "$top/bin"
for name in cc gcc c++ g++; do
    printf '#!/bin/sh\nexec "%s" --sysroot=/ "$@"\n' "$gcc/bin/x86_64-conda-linux-gnu-${name/#cc/gcc}" >"$top/bin/$name"
    chmod +x "$top/bin/$name"
done
ln -sf "$gcc/bin/x86_64-conda-linux-gnu-gcov" "$top/bin/gcov"
ln -sf "$top/cmake/tree/bin/cmake" "$top/bin"
