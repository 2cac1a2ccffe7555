#!/usr/bin/env bash
# The guides are written in Markdown, man/NAME.SECTION.md. Their roff form, man/NAME.SECTION, is committed, so that
# building and installing need no converter.
#
#   roff.sh           converts the guides that are out of date, with pandoc; `make man` calls it
#   roff.sh --check   names them and exits 1
#
# Versions of pandoc write different roff for the same text, so the check does not convert. A page records a checksum
# of its source, the filter and itself, and a change to any of the three puts it out of date.
set -euo pipefail
cd "$(dirname "$0")"

stamp() { # stamp PAGE <ROFF: the second line of the page
    printf '.\\" Generated from %s by "make man": do not edit. %s\n' "$1.md" \
        "$(cat "$1.md" roff.lua - | cksum | tr ' ' -)"
}

up_to_date() { [ -f "$1" ] && [ "$(sed -n 2p "$1")" = "$(stamp "$1" < <(sed 2d "$1"))" ]; }

convert() {
    local roff line
    command -v pandoc >/dev/null || { echo 'make man needs pandoc: run "make deps-all".' >&2 && exit 1; }
    # The first line makes man(1) run tbl(1). After a heading, a paragraph needs no macro.
    roff=$(echo "'\\\" t" && pandoc --from gfm-emoji --to man --wrap preserve --lua-filter roff.lua "$1.md" |
        awk '!(/^\.PP$/ && last ~ /^\.(S[HS] |PP$)/); { last = $0 }')
    line=$(stamp "$1" <<<"$roff")
    printf '%s\n' "${roff%%$'\n'*}" "$line" "${roff#*$'\n'}" >"$1"
}

status=0
for source in *.[157].md; do
    page=${source%.md}
    if up_to_date "$page"; then
        continue
    elif [ "${1-}" = --check ]; then
        echo "man/$page does not agree with man/$source: edit only the Markdown, and run \"make man\""
        status=1
    else
        echo "  ROFF man/$page"
        convert "$page"
    fi
done
for page in *.[157]; do
    [ -f "$page.md" ] || { echo "man/$page has no source man/$page.md" && status=1; }
done
exit "$status"
