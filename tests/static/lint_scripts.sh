#!/usr/bin/env bash
# lint_scripts.sh: luacheck on the scripts that run in Redis, each with the files that it includes, for they share local
# variables. Each fragment (a file in a folder `includes`) is also checked alone: the outer names that it uses must be
# exactly those of its lines "--@reads" and "--@assigns". Warnings name the source file and its line.
set -uo pipefail
folder=$(mktemp -d) || exit 1
trap 'rm -rf "$folder"' EXIT
mkdir "$folder/commands" "$folder/fragments"
cd lib/redis/scripts || exit 1
status=0

# NAME.lua is a file with all that it includes, and NAME.lua.map the origin of each of its lines.
awk -v folder="$folder" -- '
    function fail(place, text) {
        print "lib/redis/scripts/" place ": " text
        bad = 1
    }
    function add(file, out,    line, number, found) {
        while ((found = (getline line <file)) > 0) {
            print line >out
            print "lib/redis/scripts/" file ":" ++number >(out ".map")
            if (sub(/^ *--@include +/, "", line)) {
                is_included[line]
                if (line != omitted[out])
                    add(line, out)
            } else if (file !~ /includes\// && sub(/^--@omit +/, "", line)) {
                omitted[out] = line
            } else if (file !~ /includes\// && line ~ /^--@share /) {
                continue # the file is checked where it is included
            } else if (line ~ /^ *-- *@/ && !(file ~ /includes\// && line ~ /^--@(reads|assigns) /)) {
                fail(file ":" number, "expected --@include, in a command --@omit or --@share, or in a fragment " \
                    "--@reads or --@assigns")
            }
        }
        close(file)
        if (found < 0)
            fail(file, "is included, but cannot be read")
    }
    BEGIN {
        for (i = 1; i < ARGC; i++) {
            name = ARGV[i]
            sub(/.*\//, "", name)
            if (name in path)
                fail(ARGV[i], "has the same name as " path[name] "; comments cite scripts without their folders")
            path[name] = ARGV[i]
            out = folder (ARGV[i] ~ /includes\// ? "/fragments/" : "/commands/") name
            add(ARGV[i], out)
            close(out)
            close(out ".map")
        }
        for (i = 1; i < ARGC; i++)
            if (ARGV[i] ~ /includes\// && !(ARGV[i] in is_included))
                fail(ARGV[i], "no script includes this fragment")
        exit bad
    }' */*.lua */includes/*.lua || exit 1
cd ../../.. || exit 1

# warnings ARGUMENT...: runs luacheck, and fails only if luacheck itself does. script.c puts `publish` and `master`
# before each script. embed.awk resolves and checks the names of fields.
warnings() {
    luacheck --no-color --formatter plain --codes --std lua51 \
        --read-globals redis bit cjson publish master table.unpack HISTORY STATE JOB LETTER INBOX "$@"
    [ $? -le 2 ]
}

# Shadowing in an inner scope (42x, 43x) is allowed: a fragment cannot know the names of every script that includes it.
# Nor does each script need all functions of a fragment.
report=$(warnings KEYS ARGV --ignore '4[23].' -- "$folder"/commands/*.lua) || exit 1
[ -z "$report" ] || while IFS=: read -r script line message; do
    origin=$(sed -n "${line}p" "$script.map")
    [[ $message = *'unused function'* && $origin != */${script##*/}:* ]] && continue
    echo "$origin:$message (in ${script##*/})"
    status=1
done <<<"$report"

# Alone, a fragment's outer names are undefined globals: set (111), with a field set (112), or read (113).
report=$(warnings --only '11[123]' -- "$folder"/fragments/*.lua) || exit 1
used() { sed -n "s|^$1:.*(W$2).* '\\(.*\\)'\$|\\1|p" <<<"$report" | LC_ALL=C sort -u; }
for fragment in "$folder"/fragments/*.lua; do
    IFS=: read -r source _ <"$fragment.map"
    declare -A names=([assigns]=$(used "$fragment" '11[12]'))
    names[reads]=$(used "$fragment" 113 | grep -vxF "${names[assigns]}")
    for verb in reads assigns; do
        declared=$(sed -n "s/^--@$verb //p" "$source" | grep -oE '[^, ]+' | LC_ALL=C sort)
        [ "$declared" = "${names[$verb]}" ] && continue
        list=${names[$verb]//$'\n'/, }
        echo "$source: expected ${list:+--@$verb }${list:-no --@$verb}"
        status=1
    done
done
exit "$status"
