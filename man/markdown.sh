#!/usr/bin/env bash
# The C reference is written in mdoc, man/NAME.3. Its Markdown form, man/api/NAME.3.md, is committed, so that links from
# the guides lead to a page that a browser can show. As in roff.sh, a checksum shows whether a page is up to date.
#
#   markdown.sh           converts the pages that are out of date, with mandoc and pandoc; `make man` calls it
#   markdown.sh --check   names them and exits 1
set -euo pipefail
cd "$(dirname "$0")"

stamp() { # stamp SOURCE <MARKDOWN: the first line of the page
    printf '<!-- Generated from man/%s by "make man": do not edit. %s -->\n' "$1" \
        "$(cat "$1" markdown.lua - | cksum | tr ' ' -)"
}

convert() { # convert SOURCE; code needs no quotation marks
    hash mandoc pandoc || { echo 'make man needs mandoc and pandoc: run "make deps-all".' >&2 && exit 1; }
    printf '\n# %s(3)\n\n' "${1%.3}"
    # mandoc indents the lines that it wraps, and pandoc would keep that indentation inside code.
    mandoc -T html -O fragment,man=%N.%S "$1" | sed 's/&#x2018;<code/<code/g; s/code>&#x2019;/code>/g' |
        awk '/<pre/ { pre = 1 } !pre { sub(/^ +/, "") } /<\/pre>/ { pre = 0 } 1' |
        pandoc --from html --to gfm --wrap none --lua-filter markdown.lua
}

status=0
for source in *.3; do
    page=api/$source.md
    if [ -f "$page" ] && [ "$(head -n 1 "$page")" = "$(sed 1d "$page" | stamp "$source")" ]; then
        continue
    elif [ "${1-}" = --check ]; then
        echo "man/$page does not agree with man/$source: edit only the latter, and run \"make man\""
        status=1
    else
        echo "  MD   man/$page"
        text=$(convert "$source")
        printf '%s\n' "$(stamp "$source" <<<"$text")" "$text" >"$page"
    fi
done
for page in api/*.md; do
    [ -f "$(basename "$page" .md)" ] || { echo "man/$page has no source" && status=1; }
done
exit "$status"
