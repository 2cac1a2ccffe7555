#!/usr/bin/env bash
# examples.sh FOLDER: each C example is installed in FOLDER, and compiles there with the command of examples/README.md.
# pkg-config must find the installed library.
set -eu
command=$(grep '^cc .* NAME\.c ' examples/README.md)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

status=0
for file in examples/*.c; do
    name=$(basename "$file" .c)
    cp "$1/$name.c" "$work"
    # Newer compilers treat an undeclared function as an error.
    (cd "$work" && eval "${command//NAME/$name} -Werror" && test -x "$name") || status=1
done
exit "$status"
