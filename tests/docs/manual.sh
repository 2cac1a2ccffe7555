#!/usr/bin/env bash
# The manual against headers, code and itself. A literal block that begins with #include is a program, and
# the next block is what it prints; "..." there stands for any text. In section 3 programs are in EXAMPLES
# or the subsection Example, and run without Redis; a third block is what they print with one that
# EVBUS_REDIS_URL names. In section 7 they are fenced blocks anywhere in the Markdown and run with it. B is the
# build folder; CC, CPPFLAGS, CFLAGS and LDFLAGS are those of the library.
set -u
B=${B:-build}
CC=${CC:-cc}
limit=120 # seconds that an example may run
. tests/harness/check.sh
. tests/harness/markdown.sh
. tests/harness/servers.sh
tmp=$(mktemp -d) || exit 1

clean_up() {
    cat "$tmp"/*/redis.pid 2>/dev/null | xargs -r kill 2>/dev/null
    rm -rf "$tmp"
}
trap clean_up EXIT
trap 'exit 1' HUP INT TERM

same() { diff --label "$1" --label "$2" <(sort -u) <(sort -u <<<"$3"); } # stdin against $3

# ---- functions ----

tight() { sed -E 's/[[:space:]]+/ /g; s/ *([*(),;]) */\1/g; s/^ //'; }

declared() { # NAME PROTOTYPE
    printf '#include <%s>\n' evbus_libevent.h evbus_test.h | "$CC" -E -P -Iinclude -x c - | grep -v '^#' | tr '\n' ' ' |
        sed 's/;/;\n/g' | tight | grep -v '^typedef' | sed -nE 's/^(.*[ *](evbus_[a-z0-9_]+)\(.*\));$/\2 \1/p'
    sed -n 's/^static inline //p' include/evbus_jansson.h | tight | sed -E 's/^.*[ *](evbus_[a-z_]+)\(.*/\1 &/'
}

synopses() { # NAME PROTOTYPE PAGE, one for each that a page has
    awk '/^\.Sh/ { on = $2 == "SYNOPSIS" }
        !on { next }
        { word = $1; sub(/^[^ ]+ /, ""); gsub(/"/, "") }
        word == ".Ft" { type = $0 }
        word == ".Fo" { name = $0; args = "" }
        word == ".Fa" { args = args (args == "" ? "" : ", ") $0 }
        word == ".Fc" { print name "\t" type " " name "(" args ")\t" FILENAME }' man/*.3 |
        while IFS=$'\t' read -r name prototype page; do
            printf '%s %s\t%s\n' "$name" "$(tight <<<"$prototype")" "$page"
        done
}

names() { # NAME PAGE of the NAME sections
    awk '/^\.Sh/ { on = $2 == "NAME" } on && $1 == ".Nm" && $2 != "evbus" { print $2 "\t" FILENAME }' man/*.3
}

prototypes_agree() { cut -f 1 "$tmp/synopses" | same 'a page' 'a header' "$(cat "$tmp/declared")"; }

documented_once() {
    ! { cut -d ' ' -f 1 "$tmp/synopses" | sort | uniq -d | grep . ||
        names | cut -f 1 | sort | uniq -d | grep .; }
}

names_agree() {
    names | same NAME SYNOPSIS "$(sed -E 's/ .*\t/\t/' "$tmp/synopses")"
}

functions_exist() { # on all pages
    ! { grep -onE '\bF[no] "?evbus_[a-z0-9_]+' man/*.3
        grep -onE '`evbus_[a-z0-9_]+\(([^0-9]|$)' man/*.md | sed 's/`/ /; s/(.*//'; } |
        awk 'NR == FNR { known[$1]; next } !($NF in known)' "$tmp/declared" - | grep .
}

index_complete() {
    spans man/evbus_functions.7.md | sed -n 's/()$//p' |
        same evbus_functions.7 'the headers' "$(cut -d ' ' -f 1 "$tmp/declared")"
}

linked() { # man(1) finds every function: by its page's own name, or by a link
    local name page link
    names | while IFS=$'\t' read -r name page; do
        [ "$page" != "man/$name.3" ] || continue
        read -r link <"$B/man/$name.3" || return 1
        [ "$link" = ".so man3/${page#man/}" ] || { echo "$name: $link"; return 1; }
    done
}

# A function that HISTORY does not name belongs to the sentence that names none, such as "The others were added in".
# Without such a sentence, it is from 0.1.0.
releases_named() { # NAME RELEASE
    awk 'FNR == 1 { count = 0; others[FILENAME] = "0.1.0" }
        /^\.Sh/ { section = $2 }
        section == "SYNOPSIS" && $1 == ".Fo" { page[$2] = FILENAME }
        section == "HISTORY" && $1 == ".Fn" { named[++count] = $2 }
        section == "HISTORY" && sub(/.*added in libevbus /, "") {
            sub(/\.$/, "")
            if (count == 0) others[FILENAME] = $0
            while (count > 0) release[named[count--]] = $0
        }
        END { for (name in page) print name, (name in release ? release[name] : others[page[name]]) }' man/*.3
}

# 0.1.0 and 0.2.0 share a symbol version. Inline functions and those of libevbus-test have none, so any release passes.
releases_agree() {
    releases_named | awk 'NR == FNR {
            if (sub(/^LIBEVBUS_/, "")) version = $1 == "0" ? "0.[12].0" : $1 ".0"
            if (sub(/;$/, "")) wanted[$1] = version
            next
        }
        $1 in wanted && $2 !~ "^" wanted[$1] "$" {
            print $1 ": HISTORY says \"" $2 "\", and lib/libevbus.map \"" wanted[$1] "\""
            bad = 1
        }
        END { exit bad || FNR == 0 }' lib/libevbus.map -
}

# ---- names of other things ----

constants_exist() { # constants of the headers, or variables of settings; line 2 is the title
    local keys
    keys=$(grep -oE 'X\([A-Z_]+, "[a-z.]+"' lib/config/config_table.h | sed -E 's/X\(([A-Z_]+),.*/EVBUS_\1/')
    ! grep -onE '\bEVBUS_[A-Z_]+\b[*]?' man/*.3 | grep -vE ':EVBUS_E\*$|^[^:]+:2:' |
        awk 'NR == FNR { known[$1]; next } { split($0, at, ":") } !(at[3] in known)' \
            <(grep -ohE '\bEVBUS_[A-Z_]+\b' include/evbus{,_test}.h; echo "$keys") - | grep .
}

settings_exist() {
    ! grep -onE '\bCm [a-z]+(\.[a-z]+)+\b' man/*.3 |
        awk 'NR == FNR { known[$1]; next } !($2 in known)' \
            <(sed -nE 's/^X\([A-Z_]+, "([a-z.]+)".*/\1/p' lib/config/config_table.h) - | grep .
}

of_table() { # KEY or KEY=CHOICES of the table in this file
    awk '/^#define [A-Z]+ +"/ { gsub(/"/, "", $3); choices[$2] = $3 }
        match($0, /\{"[a-z]+", EVB_VALUE_[A-Z]+, [A-Z]+/) {
            split(substr($0, RSTART + 2, RLENGTH), part, /[", ]+/)
            print part[1] (part[2] == "EVB_VALUE_CHOICE" ? "=" choices[part[3]] : "")
        }' "$1"
}

of_subs() { # the same of lib/bus/sub_options.c, for the call that is EVB_DOOR_$1
    awk -v door="EVB_DOOR_$1" '/^    [A-Z]+ = EVB_DOOR_/ { doors[$1] = $0 " " }
        match($0, /\{[A-Z]+, \{"[a-z]+", EVB_VALUE_[A-Z]+/) {
            split(substr($0, RSTART + 1, RLENGTH), part, /[{", ]+/)
            split($0, quoted, /"/)
            if (doors[part[1]] ~ door "[ ,]")
                print part[2] (part[3] == "EVB_VALUE_CHOICE" ? "=" quoted[4] : "")
        }' lib/bus/sub_options.c
}

options_agree() { # options_agree PAGE SUBSECTION WHAT...: as a command prints them
    local page=$1 title=$2
    shift 2
    awk -v title="$title" '/^\.S[hs]/ { on = $0 == ".Ss " title }
        on && /^\.It Cm [a-z]+ Ns = / {
            key = $3; choice = / Ar /; sub(/.* Ns Cm /, ""); gsub(/ /, "")
            print key (choice || $0 == "yes|no" ? "" : "=" $0)
        }' "man/$page" | same "$page, $title" 'the table' "$("$@")"
}

statistics_agree() {
    awk '/^\.S[hs]/ { on = $2 == "Statistics" } on && /^\.It Cm/ { print $3 }' man/evbus_health.3 |
        same evbus_health.3 'the tables' "$(sed -nE 's/^    X\(([a-z_]+),.*/\1/p' lib/base/metrics.h
            sed -nE '/ core_gauges\[\] = /,/\};/s/^    \{"([a-z_]+)", .*/\1/p' lib/bus/report.c
            sed -nE 's/^[a-z ]*const struct evb_gauge .*\{\{"([a-z_]+)", .*/\1/p' lib/features/*.c lib/features/*/*.c)"
}

errors_agree() {
    awk '/^\.It Dv EVBUS_/ { code = $3 }
        code && sub(/^\.Dq /, "") { sub(/ :$/, ""); print code ": " $0; code = "" }' man/evbus_error.3 |
        same evbus_error.3 lib/base/err.c "$(sed -nE 's/^    \{(EVBUS_[A-Z]+), "[^"]*", "(.*)"\},$/\1: \2/p' lib/base/err.c)"
}

references_exist() {
    local at name section bad=0
    while read -r at name section; do
        [ -e "man/$name.$section" ] || { echo "$at $name($section)"; bad=1; }
    done < <(grep -onE '\bXr evbus[a-z0-9_]* [0-9]' man/*.3
        grep -onE '\bevbus[a-z0-9_-]*\([1357]\)' man/*.md | sed -E 's/:evbus/: evbus/; s/\((.)\)/ \1/')
    return "$bad"
}

links_exist() { # in the guides, as a forge follows them
    local page target file bad=0
    for page in man/*.md man/api/*.md; do
        while read -r target; do
            file=${page%/*}/${target%%#*}
            [[ $file != */ ]] || file=$page
            if [ ! -e "$file" ] || [ -e "$file.md" ] ||
                { [[ $target == *#* ]] && ! anchors "$file" | grep -qxF -e "${target#*#}"; }; then
                echo "$page: $target"
                bad=1
            fi
        done < <(prose "$page" | grep -oE '\]\([^) ]+\)' | sed 's/^](//; s/)$//' | grep -vE '^https?:')
    done
    return "$bad"
}

index_has_every_guide() {
    local page bad=0
    for page in man/*.[157].md; do
        grep -qF "(${page#man/})" man/README.md || { echo "man/README.md lacks $page" && bad=1; }
    done
    return "$bad"
}

guide_leads_on() { # each page of the guide ends with a link to the next one in the index
    local page previous='' bad=0
    while read -r page; do
        [ -z "$previous" ] || tail -n 1 "man/$previous" | grep -qF "($page)" ||
            { echo "man/$previous does not end with a link to $page" && bad=1; }
        previous=$page
    done < <(sed -nE '/^## The guide/,/^## /s/^- \[.*\]\((.*)\): .*/\1/p' man/README.md)
    [ -n "$previous" ] && return "$bad"
}

no_links_to_roff() {
    ! grep -rnoE --include='*.md' '\]\([^):]*evbus[a-z_-]*\.[1357][)#]' ./*.md examples lib man pkgconfig tests
}

sections_there() {
    awk '/^\.Sh / { has[FILENAME, substr($0, 5)] }
        /^\.Ss Example$/ { has[FILENAME, "EXAMPLES"] }
        END {
            n = split("NAME,SYNOPSIS,DESCRIPTION,RETURN VALUES,EXAMPLES,ERRORS,SEE ALSO", section, ",")
            for (i = 1; i < ARGC; i++)
                for (j = 1; j <= n; j++)
                    if (!((ARGV[i], section[j]) in has)) { print ARGV[i] " has no " section[j]; bad = 1 }
            exit bad }' man/evbus_*.3
}

health_described() { # every key of what the example of evbus_health.3 has printed
    ! grep -oE '"[A-Za-z_]+":' "$tmp/evbus_health.3/1/out" | tr -d '":' |
        awk 'NR == FNR { if (/^\.S[hs]/) on = $2 == "Health"
                if (on && sub(/^\.(It )?Li /, "")) for (i = 1; i <= NF; i++) known[$i]; next }
            !($1 in known)' man/evbus_health.3 - | grep .
}

# ---- examples ----

packages="$(sed -n 's/^PKGS := //p' Makefile) jansson sqlite3"
# shellcheck disable=SC2086
read -ra compile <<<"$CC ${CPPFLAGS-} ${CFLAGS--O1} $(pkg-config --cflags $packages)"
# The quicker linker, and without what only a debugger reads.
gold=$($CC -fuse-ld=gold -Wl,--version >/dev/null 2>&1 && echo '-fuse-ld=gold -Wl,-S')
# shellcheck disable=SC2046,SC2086
read -ra link <<<"-Wl,-u,evbus_memory_module $B/libevbus-test.a $B/libevbus.a $gold ${LDFLAGS-} $(pkg-config --libs $packages $(cat "$B/lua.name"))"

unpack() { # unpack PAGE FOLDER: program N and the blocks behind it as FOLDER/N/1.c, 2, 3
    awk -v folder="$2" '
        FILENAME ~ /\.md$/ && /^```/ { inside = first = !inside; file = ""; next }
        FILENAME ~ /\.3$/ {
            if (/^\.Sh/) section = $2
            if (/^\.S[hs]/) on = section == "EXAMPLES" || $0 == ".Ss Example"
            if (on && /^\.Bd -literal/) { first = 1; next }
            if (/^\.Ed/) { file = ""; first = 0 }
            sub(/^\\&/, ""); gsub(/\\e/, "\\")
        }
        first && /^(#include|\/\* [a-z_]+\.c - )/ { program = folder "/" ++n; block = 0; system("mkdir " program) }
        first { first = 0; file = program ? program "/" ++block (block == 1 ? ".c" : "") : "" }
        file { print > file }' "$1"
    [ -s "$2/1/1.c" ] || echo 'there is no program'
}

compare() { # compare WANTED GOT
    local -a want got
    local i glob
    mapfile -t want <"$1"
    mapfile -t got < <(grep -avF "$stall_warning" "$2")
    for ((i = 0; i < ${#want[@]} || i < ${#got[@]}; i++)); do
        glob=$(sed 's/[][*?\\]/\\&/g; s/\.\.\./*/g' <<<"${want[i]-}")
        # shellcheck disable=SC2053
        [[ ${got[i]-} == $glob ]] || printf 'line %d is\n  %s\nnot\n  %s\n' $((i + 1)) "${got[i]-}" "${want[i]-}"
    done
}

run() { # run FOLDER WANTED [VARIABLE=VALUE]...
    local status=0 allowed='^[0-9T:.-]+Z warning ' # a program may turn its log on
    [[ ! $1 =~ /evbus_(dead_retry|sub_stat|test)\.3/ ]] || allowed+='|^libevbus: ' # these show a failure
    env -i PATH="$PATH" TMPDIR="$tmp" ${ASAN_OPTIONS+ASAN_OPTIONS="$ASAN_OPTIONS"} \
        ${TSAN_OPTIONS+TSAN_OPTIONS="$TSAN_OPTIONS"} ${UBSAN_OPTIONS+UBSAN_OPTIONS="$UBSAN_OPTIONS"} "${@:3}" \
        timeout --kill-after=5 "$limit" "$1/program" >"$1/out" 2>"$1/err" </dev/null || status=$?
    if [ "$status" != 0 ] || grep -qvE "$allowed" "$1/err"; then
        echo "${3-without Redis}: exit $status" && head -n 40 "$1/err"
    fi
    compare "$1/$2" "$1/out"
}

# Each run gets a new server, because programs of different pages use the same types and groups.
run_with_redis() { # run_with_redis FOLDER WANTED
    local page=${1%/*} server
    timeout $((limit + 70)) redis-server --port 0 --unixsocket "$page/redis" --pidfile "$page/redis.pid" \
        --dir "$page" --save '' --appendonly no >"$page/log" 2>&1 &
    server=$!
    if until_true redis-cli -s "$page/redis" ping; then
        run "$1" "$2" "EVBUS_REDIS_URL=unix://$page/redis" "${patient_settings[@]}"
    else
        cat "$page/log"
    fi
    kill "$server"
    wait "$server"
}

try() { # try PAGE: what is wrong with its programs, to FOLDER/wrong
    local folder program
    folder=$tmp/$(basename "$1")
    mkdir "$folder"
    {
        unpack "$1" "$folder"
        for program in "$folder"/[0-9]; do
            [ -s "$program/2" ] || echo 'it does not say what its program prints'
            lengthen_timeouts "$program/1.c"
            "${compile[@]}" -std=c23 -pthread -Wall -Wextra -Werror -Iinclude -o "$program/program" \
                "$program/1.c" "${link[@]}" || continue
            case $1 in
            *.md) ;; # recipes.sh supplies their input
            *)
                run "$program" 2
                [ ! -e "$program/3" ] || run_with_redis "$program" 3
                ;;
            esac
        done
    } >"$folder/wrong" 2>&1
    report_progress
}

nothing_wrong() { # nothing_wrong PAGE
    local wrong
    wrong=$tmp/$(basename "$1")/wrong
    cat "$wrong" && [ ! -s "$wrong" ]
}

metrics_agree() {
    printf '%s\n' '#include <evbus.h>' '#include <stdio.h>' 'int main(void) {' \
        'char *text = evbus_metrics_text(evbus_default());' 'int rc = text ? puts(text) : -1;' \
        'evbus_string_free(text);' 'return rc < 0; }' >"$tmp/metrics.c"
    "${compile[@]}" -std=c23 -pthread -Iinclude -o "$tmp/metrics" "$tmp/metrics.c" "${link[@]}" &&
        "$tmp/metrics" >"$tmp/metrics.txt" &&
        awk '/^\.Ss/ { on = $2 == "Metrics" }
            on && sub(/^\.It Li /, "") { sub(/ (Ns )?Brq.*/, ""); gsub(/ , /, "\n"); print }' man/evbus_metrics_text.3 |
        same evbus_metrics_text.3 'the text' "$(sed -nE 's/^# TYPE evbus_([a-z_]+) .*/\1/p' "$tmp/metrics.txt")"
}

try_all() { # two at a time
    local page jobs=()
    for page in "${with_programs[@]}"; do
        [ "$(jobs -rp | wc -l)" -lt 2 ] || wait -n
        try "$page" &
        jobs+=($!)
    done
    wait "${jobs[@]}"
}

declared | sort >"$tmp/declared"
synopses >"$tmp/synopses"
check 'prototypes are those of the headers' prototypes_agree
check 'every function has one page' documented_once
check 'NAME and SYNOPSIS name the same' names_agree
check 'no function is spoken of that does not exist' functions_exist
check 'evbus_functions.7 lists every function' index_complete
check 'a page or a link for every function' linked
check 'HISTORY names the release that added each function' releases_agree
check 'constants exist' constants_exist
check 'settings exist' settings_exist
check 'options of subscriptions' options_agree evbus_subscribe.3 Options of_subs HANDLER
check 'options of queues' options_agree evbus_queue.3 'Options of a queue' of_subs QUEUE
check "options of queues' subscriptions" \
    options_agree evbus_queue.3 'Options of its subscriptions' of_subs QUEUE_SUB
check 'options of queries' options_agree evbus_history.3 Query of_table lib/features/query/query.c
check 'options of requests' options_agree evbus_request.3 Options of_table lib/features/request/request.c
check 'statistics are those of the code' statistics_agree
check 'errors are those of the code' errors_agree
check 'metrics are those that Prometheus gets' metrics_agree
check 'pages referred to exist' references_exist
check 'links of the guides lead somewhere' links_exist
check 'the index has every guide' index_has_every_guide
check 'each page of the guide leads to the next' guide_leads_on
check 'the roff form of the guides is up to date' man/roff.sh --check
check 'the Markdown form of the C reference is up to date' man/markdown.sh --check
check 'no link leads to roff; link to man/api/NAME.3.md' no_links_to_roff
check 'pages have their sections' sections_there

mapfile -t with_programs < <(ls man/evbus_*.3; grep -l '^#include <evbus' man/evbus_*.7.md) # not the tutorial
check 'a redis-server for the examples' redis-server --version
try_all
for page in "${with_programs[@]}"; do
    check "the programs of $page" nothing_wrong "$page"
done
check 'health as it is printed is described' health_described
summary
