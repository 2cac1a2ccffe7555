#!/usr/bin/env bash
# lint_scripts.sh: luacheck on the scripts that run in Redis, each with the files that it takes in by "-- with NAME",
# for they share local variables. Warnings name the source file and its line.
set -uo pipefail
folder=$(mktemp -d) || exit 1
trap 'rm -rf "$folder"' EXIT

# NAME.lua is the whole script, NAME.lua.map the origin of each of its lines. A file that is taken in is no script.
awk -v folder="$folder" '
    function add(file, out,    line, number, parts, count, i) {
        while ((getline line <file) > 0) {
            print line >out
            print file ":" ++number >(out ".map")
            count = included(line, parts)
            for (i = 1; i <= count; i++)
                add(parts[i], out)
        }
        close(file)
    }
    function included(line, parts,    count, i) {
        if (line !~ /^[ \t]*-- with [a-z_, ]+$/)
            return 0
        sub(/^[ \t]*-- with /, "", line)
        count = split(line, parts, /, */)
        for (i = 1; i <= count; i++)
            parts[i] = "lib/redis/scripts/" parts[i] ".lua"
        return count
    }
    { for (i = included($0, parts); i > 0; i--) is_part[parts[i]] }
    END {
        for (i = 1; i < ARGC; i++)
            if (!(ARGV[i] in is_part))
                add(ARGV[i], folder substr(ARGV[i], length("lib/redis/scripts/")))
    }' lib/redis/scripts/*.lua || exit 1

# script.c puts `publish` and `master` before each script. Shadowing in an inner scope (42x, 43x) is allowed: a shared
# file cannot know the names of every script that takes it in. Nor does each script need all functions of such a file.
report=$(luacheck --no-color --formatter plain --codes --std lua51 --ignore '4[23].' \
    --read-globals redis KEYS ARGV bit cjson publish master table.unpack -- "$folder"/*.lua) && exit
[ $? -le 2 ] || exit 1 # luacheck itself has failed
status=0
while IFS=: read -r script line message; do
    origin=$(sed -n "${line}p" "$script.map")
    [[ $message = *'unused function'* && $origin != */${script##*/}:* ]] && continue
    echo "$origin:$message (in ${script##*/})"
    status=1
done <<<"$report"
exit "$status"
