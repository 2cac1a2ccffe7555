#!/usr/bin/env bash
# The manual for browsers: html.sh VERSION FOLDER, called by `make html`. mandoc(1) makes the pages. Functions and
# settings become links to where they are described; the index is man/README.md's lists, headings and functions.
set -eu
version=$1
mkdir -p "$2"
out=$(cd "$2" && pwd)
cd "$(dirname "$0")"
rm -f "$out"/*.html*
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# mandoc refers to pages that are in this folder by the first form, and to others by the second: no links here.
render() {
    mandoc -T html -I os="libevbus $version" -O 'man=%N.%S.html;#,style=html.css,toc' "$@" |
        sed -E 's|<a class="Xr" href="#">([^<]*)</a>|\1|g; s|<html>|<html lang="en">|
            s|(<td class="head-vol">)[^<]*|\1<a href="index.html">libevbus</a>|'
}

# A guide is man(7), which has fonts but no meanings. This gives it the markup and the table of contents of mdoc(7).
render_guide() {
    sed 's/\\fB/\\f(CR/g; s/^\.IP \\\[bu\]/.IP \\(bu/' "$1" | render | sed -zE '
        s|<span class="Li">(evbus[a-z0-9_-]*)</span>\(([1357])\)|<a class="Xr" href="\1.\2.html">\1(\2)</a>|g
        s|<span class="Li">(evbus_[a-z0-9_]+)\(\)</span>|<code class="Fn">\1</code>()|g
        s|<span class="Li">([a-z]+(\.[a-z]+)+)</span>|<code class="Cm">\1</code>|g
        s|(<dt id="[^>]*><a [^>]*>)<span class="Li">([a-z]+)</span>|\1<code class="Cm">\2</code>|g
        s|<dt>([0-9]+\.)</dt>|<dt class="number">\1</dt>|g
        s|<span class="Li">([^<]*)</span>|<code class="Li">\1</code>|g' >"$tmp/guide"
    {
        echo '<h1 class="Sh">TABLE OF CONTENTS</h1><ul class="Bl-compact">'
        tr '\n' ' ' <"$tmp/guide" | grep -oE '<h[12] class="S[hs]"[^>]*><a [^>]*>[^<]*</a>' | sed -E '1d
            s|^<h1[^>]*><a class="permalink"(.*)|<li><a\1</li>|; s|^<h2[^>]*><a class="permalink"(.*)|<li class="Ss"><a\1</li>|'
        echo '</ul>'
    } >"$tmp/contents"
    awk 'NR == FNR { contents = contents $0 "\n"; next } { print } /^<\/section>/ && !done++ { printf "%s", contents }' \
        "$tmp/contents" "$tmp/guide"
}

for page in *.[1-9]; do
    if [ -e "$page.md" ]; then render_guide "$page"; else render "$page"; fi >"$out/$page.html"
done
cp html.css "$out"

functions() { # NAME PAGE#ID; or PAGE alone, if it has no such id
    { grep -o ' id="evbus_[a-z0-9_]*"' "$out"/*.3.html || :; } | sed -E 's|.*/(.*): id="(.*)"|\1#\2|' |
        awk 'NR == FNR { there[$0]; next }
            /^\.Sh/ { on = $2 == "NAME" }
            on && $1 == ".Nm" && $2 != "evbus" {
                page = substr(FILENAME, 3) ".html"
                print $2, page (page "#" $2 in there ? "#" $2 : "")
            }' - ./*.3 | sort
}

settings() { # NAME PAGE#ID
    local page
    for page in *.5; do
        sed -nE 's|^ *<dt id="([a-z.]+[~0-9]*)">.*<code class="Cm">([a-z.]+)</code>.*|\2 '"$page"'.html#\1|p' \
            "$out/$page.html"
    done
}

headings() { # an item for each, without those that most pages have, and without questions
    awk -v RS='</h[12]>' -v usual='^(NAME|SYNOPSIS|DESCRIPTION|RETURN VALUES|E[A-Z]*S|EXIT STATUS|SEE ALSO|SETTINGS|STANDARDS)$' '
        BEGIN { proper = split("Redis,Sentinel,Cluster,HTTP,API,WebSocket,Sent Events,SIGTERM,in Go,Python,TypeScript", word, ",") }
        match($0, /<h[12] class="S[hs]" id="[^"]*">/) {
            id = text = substr($0, RSTART)
            gsub(/^[^"]*"S[hs]" id="|">.*/, "", id)
            gsub(/<[^>]*>/, "", text); gsub(/[ \n]+/, " ", text)
            if (text ~ usual || text ~ /\?$/)
                next
            if (substr(text, 1, 9) == toupper(substr(text, 1, 9))) {
                text = substr(text, 1, 1) tolower(substr(text, 2))
                for (i = 1; i <= proper; i++)
                    if (match(tolower(text), "(^|[ -])" tolower(word[i])))
                        text = substr(text, 1, RSTART + RLENGTH - length(word[i]) - 1) word[i] substr(text, RSTART + RLENGTH)
            }
            page = FILENAME; sub(/.*\//, "", page)
            name = page; sub(/\.html$/, ")", name); sub(/\./, "(", name)
            key = text; sub(/^(A|An|The) /, "", key)
            print key "\t<li><a href=\"" page "#" id "\">" text "</a> <small>" name "</small></li>"
        }' "$out"/*.html | LC_ALL=C sort -f | cut -f 2
}

# shellcheck disable=SC2016
pages() { # the headings and lists of man/README.md
    sed -nE 's/&/\&amp;/g; s/</\&lt;/g; s/\(api\//(/
        s/\[([^]]*)\]\(([^)]*\.[1-9])\.md\)/<a href="\2.html">\1<\/a>/; s/`([^`]*)`/<code>\1<\/code>/g
        s/^## (.*)/<\/dl><h2>\1<\/h2><dl class="pages">/p
        s/^- (<a .*<\/a>): (.*)/<dt>\1<\/dt><dd>\2<\/dd>/p' README.md | sed '1s|^</dl>||'
    echo '</dl>'
}

functions >"$tmp/functions"
settings >"$tmp/settings"
{
    cat <<EOF
<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<link rel="stylesheet" href="html.css">
<title>libevbus $version</title>
</head>
<body>
<h1>libevbus $version</h1>
EOF
    pages
    echo '<h2>Topics</h2><ul class="index">' && headings && echo '</ul>'
    echo '<h2>Functions</h2><ul class="index">'
    sed -E 's|^(.*) (.*)$|<li><a href="\2"><code>\1</code></a></li>|' "$tmp/functions"
    echo '</ul></body></html>'
} >"$tmp/index"

# Where a page speaks of what another one describes, mandoc has put a link to the place itself, or none.
awk '
    FILENAME !~ /html$/ { place[$1] = $2; next }
    FNR == 1 { close(file); file = FILENAME ".new"; this = FILENAME; sub(/.*\//, "", this) }
    {
        done = ""
        while (match($0, /(<a class="permalink" href="#[^"]*">)?<code class="(Fn|Cm)"[^>]*>[a-z0-9_.]+<\/code>(<\/a>)?/)) {
            word = name = substr($0, RSTART, RLENGTH)
            gsub(/<[^>]*>/, "", name)
            if (name in place && index(place[name], this) != 1) {
                if (word ~ /^<a.*a>$/)
                    sub(/class="permalink" href="[^"]*"/, "href=\"" place[name] "\"", word)
                else if (word ~ /^<code.*code>$/)
                    word = "<a href=\"" place[name] "\">" word "</a>"
            }
            done = done substr($0, 1, RSTART - 1) word
            $0 = substr($0, RSTART + RLENGTH)
        }
        print done $0 >file
    }' "$tmp/functions" "$tmp/settings" "$out"/*.html
for page in *.[1-9]; do
    mv "$out/$page.html.new" "$out/$page.html"
done
mv "$tmp/index" "$out/index.html"
