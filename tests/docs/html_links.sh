#!/usr/bin/env bash
# The manual for browsers, as `make html` makes it: every link leads to a place that is there, and the index leads to
# every page. B is the build folder.
set -u
html=${B:-build}/html
. tests/harness/check.sh

links() { # PAGE TARGET, as index.html evbus.7.html#EVENTS; without those that leave the manual
    awk '{ while (match($0, / href="[^"]*"/)) {
            target = substr($0, RSTART + 7, RLENGTH - 8)
            $0 = substr($0, RSTART + RLENGTH)
            page = FILENAME; sub(/.*\//, "", page)
            if (target !~ /^https?:/)
                print page, (target ~ /^#/ ? page : "") target
        } }' "$html"/*.html
}

places() { # files, and ids in them
    (cd "$html" && ls) && awk '{ while (match($0, / id="[^"]*"/)) {
            page = FILENAME; sub(/.*\//, "", page)
            print page "#" substr($0, RSTART + 5, RLENGTH - 6)
            $0 = substr($0, RSTART + RLENGTH)
        } }' "$html"/*.html
}

links_lead_somewhere() {
    ! links | awk 'NR == FNR { there[$0]; next } !($2 in there)' <(places) - | grep .
}

index_is_complete() {
    local page
    for page in man/*.[1-9]; do
        links | grep -q "^index.html $(basename "$page").html" || { echo "not in the index: $page" && return 1; }
    done
}

words_are_links() { # links_to PAGE TARGET: functions and settings lead to other pages
    links | grep -qx 'evbus_delivery.7.html evbus_close.3.html#evbus_close' &&
        links | grep -q '^evbus_acl.7.html evbus_config.5.html#key.prefix'
}

check 'there are links' test "$(links | wc -l)" -gt 3000
check 'links lead somewhere' links_lead_somewhere
check 'the index has every page' index_is_complete
check 'functions and settings are links' words_are_links
summary
