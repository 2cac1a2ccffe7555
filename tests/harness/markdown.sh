# shellcheck shell=bash disable=SC2016
# Reads the guides, man/*.md. Sourced by the tests of the manual.

fenced() { # fenced PAGE [LANGUAGES]: the lines of its fenced blocks; LANGUAGES is a regular expression
    awk -v languages="^(${2-.*})\$" '/^ *```/ { inside = !inside; sub(/^ *```/, ""); on = inside && $0 ~ languages; next } on' "$1"
}

prose() { awk '/^ *```/ { inside = !inside; next } !inside' "$1"; } # prose PAGE: all other lines

spans() { # spans PAGE: its code spans, one on each line; those in double quotes keep the quotes
    prose "$1" | tr -s ' \n' ' ' | grep -oE '"`[^`]+`"|`[^`]+`' | tr -d '`' | sed 's/\\|/|/g'
}

anchors() { # anchors PAGE: those that a forge gives to its headings
    prose "$1" | sed -nE 's/^#+ //p' | tr 'A-Z ' 'a-z-' | tr -cd 'a-z0-9_\n-'
}
