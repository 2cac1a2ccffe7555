#!/usr/bin/env bash
# readme.sh LANGUAGE...: does what the README of each package for a language says, line by line, in a clean home with a
# clone of this repository. Whoever calls it sees to it that the library is found: this runs in a new system, too.
# README_TREE names another tree, such as a release, whose READMEs are followed with the packages of this one.
set -eu
declare -A files=([cpp]=hello.cpp [go]=main.go [lua]=tasks.lua [node]=hello.mjs [python]=hello.py [rust]=src/main.rs)
home=$(mktemp -d)
trap 'chmod -R u+w "$home" && rm -rf "$home"' EXIT # Go keeps its modules from being changed

# A clone has what is committed; this has what is there.
clone() {
    mkdir "$home/libevbus" && cp -r --parents "$@" "$home/libevbus" && cd "$home/libevbus" && git init -q && git add . &&
        git -c user.name=test -c user.email=test@localhost commit -qm test
}

(clone "${@/#/examples/}")
for language; do
    folder=$home/programs/$language
    mkdir -p "$folder/src"
    awk -v program="$folder/${files[$language]}" -v commands="$folder/commands" '
        /^```./ { file = $0 == "```sh" ? commands : program; if (seen[file]++) file = ""; next }
        /^```/ { file = "" }
        file { print >file }' "${README_TREE:-.}/examples/$language/README.md"
    if ! said=$(cd "$folder" && HOME=$home bash -e commands 2>"$folder/errors") ||
        ! grep -qE '^task.created\W+(id\W+)?7\W*$' <<<"$said"; then
        printf 'examples/%s/README.md: its program says:\n%s\n' "$language" "$said"
        cat "$folder/errors"
        false
    fi
done
