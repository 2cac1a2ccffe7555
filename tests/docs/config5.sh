#!/usr/bin/env bash
# evbus_config(5) says what the table of settings says, its examples load, and no page names a setting
# that there is not. B is the build folder.
set -u
B=${B:-build}
work=$(mktemp -d) || exit 1
trap 'rm -rf "$work"' EXIT
. tests/harness/check.sh
. tests/harness/markdown.sh

up_to_date() { # up_to_date PAGE
    "$B/gen/config5" "${1%.md}.in" >"$work/page" || return
    diff "$1" "$work/page" ||
        { echo "$1 is older than its template or lib/config/config_table.h: run \"make man\""; false; }
}

groups_have_words() { # ### GROUP is followed by a sentence, not by its first setting
    ! awk '/^$/ { next } group && /^#/ { print "no introduction for " group " in " FILENAME }
        { group = /^### [a-z]+$/ ? $2 : "" }' man/*.5.md | grep .
}

described_once() { # a new group needs a line "@settings GROUP" in one template
    diff <(grep -x '[a-z.]*' "$work/known" | sort) <(sed -n 's/^#### //p' man/*.5.md | tr -d '`' | sort)
}

all_named() { ! grep -x '[a-z.]*' "$work/known" | grep -vxF -f <(spans man/evbus_config.5.md); }

known_keys() { # KEY and EVBUS_VARIABLE, a line each
    "$B/evbus" config | awk '/^[a-z]/ { print $1; print $NF }'
    grep -ohE '\bEVBUS_[A-Z_]+\b' include/*.h # constants, which look like variables
}

# Dotted words in code spans are settings, event types or names of files. Those that share their first word, or all
# the others, with a setting count as settings, unless they are in not_settings.
like_settings() {
    awk 'NR == FNR { if (sub(/\./, " ")) { first[$1]; rest[$2] } next }
        { key = $0; sub(/\./, " ") } $1 in first || $2 in rest { print key }' "$work/known" - |
        grep -vxE "$not_settings"
}
not_settings='evbus\..*|.*\.[ch]|redis\.(conf|call|internal|connected)|analytics\.events|bus\.lifespan|cluster\.health|dead\.time|event\.timestamp|stats\.mode'

# What pages call a setting: such a code span, one that begins with key=, a line "key = value" of an example, and -X key=.
# EVBUS_* in a code span too, but for evbus(1), which has those of --exec.
named_keys() { # named_keys PAGE
    {
        spans "$1" | grep -xE '[a-z]+(\.[a-z]+)+' | like_settings
        spans "$1" | sed -nE 's/^([a-z]+(\.[a-z]+)+)=.*/\1/p'
        fenced "$1" 'ini|text|' | sed -nE 's/^ *([a-z]+(\.[a-z]+)+) *= .*/\1/p'
        grep -oE -- '(-X|--set) ([a-z]+(\.[a-z]+)+)=' "$1" | sed 's/.* //; s/=//'
        [ "$1" = man/evbus.1.md ] || spans "$1" | grep -xE 'EVBUS_[A-Z_]+[A-Z]'
    } | sort -u
}

keys_exist() { # keys_exist PAGE
    local unknown
    unknown=$(named_keys "$1" | grep -vxF -f "$work/known")
    [ -z "$unknown" ] || { echo "no such settings: ${unknown//$'\n'/ } (other names belong in not_settings)" && false; }
}

names_something() { # or this test has gone blind
    [ "$(named_keys man/evbus_config.5.md | wc -l)" -gt 60 ] && [ "$(named_keys man/evbus_troubleshooting.7.md | wc -l)" -gt 20 ]
}

# The settings files of a page: fenced blocks that begin with "key = value".
examples_load() { # examples_load PAGE COUNT
    local file count=0 said
    rm -f "$work"/example.*
    awk -v work="$work" '/^```/ { file = "" }
        first && /^[a-z]+(\.[a-z]+)+ *= */ { file = work "/example." ++n }
        file { print >file }
        { first = /^```./ }' "$1"
    for file in "$work"/example.*; do
        count=$((count + 1))
        said=$(env -i "$B/evbus" -q --config "$file" config dump 2>&1 >"$work/dump") || { echo "$file: $said" && cat "$file" && return 1; }
        grep -q "# $file:" "$work/dump" || { echo "$file says nothing" && return 1; }
    done
    [ "$count" -eq "$2" ] || { echo "$count examples, not $2" && false; }
}

production_settings() { sed -nE 's/^#?([a-z.]+ *= )/\1/p' examples/deploy/production.conf; } # with the optional ones

production_loads() { env -i "$B/evbus" -q --config <(production_settings) config dump; }

production_takes_another_host() { # a conflict of sources would be reported before the missing password file
    sed "s|/run/secrets/|$work/|" examples/deploy/production.conf >"$work/production.conf"
    env -i EVBUS_REDIS_PATH="$work/socket" "$B/evbus" --config "$work/production.conf" health 2>&1 | grep "$work/redis-password"
}

checklist_explains_production() {
    local key rest bad=0
    while read -r key rest; do
        sed -n '/^## Production checklist/,/^## Setting up/p' man/evbus_production.7.md | grep -q "\`${key}[\`=]" ||
            { echo "the checklist does not name $key $rest" && bad=1; }
    done < <(production_settings)
    return $bad
}

deployment_follows_production() { # deployment_follows_production FILE: names and addresses may differ
    local key value name bad=0
    while read -r key _ value; do
        name=EVBUS_${key//./_}
        [[ ! $key =~ ^(bus.name|redis.host|redis.password.file)$ ]] || value=
        sed 's/"//g; s/, value: /=/; s/: /=/g' "$1" | grep -qF "${name^^}=$value" ||
            { echo "$1 lacks ${name^^}=$value" && bad=1; }
    done < <(grep '^[a-z]' examples/deploy/production.conf)
    return $bad
}

known_keys >"$work/known"
for page in man/*.5.md; do
    check "$page is what the table says" up_to_date "$page"
done
check 'every setting is described once' described_once
check 'evbus_config(5) names every setting' all_named
check 'every group of settings has words' groups_have_words
check 'pages name settings' names_something
for page in man/*.md README.md examples/migration/README.md; do
    check "$page names settings that there are" keys_exist "$page"
done
check 'the settings files of evbus_config(5) load' examples_load man/evbus_config.5.md 1
check 'those of evbus_scaling(7) load' examples_load man/evbus_scaling.7.md 5
check 'those of evbus_migration(7) load' examples_load man/evbus_migration.7.md 2
check 'those of the migration examples load' examples_load examples/migration/README.md 1
check 'production.conf loads' production_loads
check 'it does not warn if the environment names the server' production_takes_another_host
check 'it takes no port, so that several processes can load it' awk '/^http.listen/ { exit 1 }' examples/deploy/production.conf
check 'the production checklist explains it' checklist_explains_production
for file in compose.yaml evbus-example.service kubernetes.yaml; do
    check "$file follows it" deployment_follows_production "examples/deploy/$file"
done
summary
