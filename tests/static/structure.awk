# The order of SRC in lib/sources.mk is the layering: a file includes only headers of what stands before it.
# A header X.h belongs to X.c, or (config_table.h) to the file it is a part of. symbols.awk checks the same order on calls.
# usage: awk -v src="lib/base/err.c ..." -f tests/static/structure.awk FILE...
function own(name,    i) {
    if (name in rank)
        return rank[name]
    for (i = n; i >= 1; i--)
        if (index(name, order[i] "_") == 1)
            return i
    return 0
}
function say(text) {
    printf "%s:%d: %s\n", FILENAME, FNR, text
    bad = 1
}
# Every use points backwards in SRC, so folders whose files stand together there cannot use each other in a circle.
function keep_together(folder, i) {
    if (folder in last && last[folder] != i - 1) {
        printf "SRC: lib/%s.c is apart from the rest of lib/%s/: folders could use each other in a circle\n", order[i], folder
        bad = 1
    }
    last[folder] = i
}
BEGIN {
    # These headers define a struct that the parts X_y.c below X.c work on. symbols.awk checks what the parts call.
    shared["redis/shard/shard"] = shared["redis/history/reader"] = 0
    n = split(src, order, " ")
    for (i = 1; i <= n; i++) {
        sub(/^lib\//, "", order[i]); sub(/\.c$/, "", order[i])
        rank[order[i]] = i
        layer = folder = order[i]; sub(/\/.*/, "", layer); sub(/\/[^\/]*$/, "", folder)
        keep_together(layer "/**", i)
        if (folder != "features") # each file directly in it is a feature of its own
            keep_together(folder, i)
    }
}
FNR == 1 { me = FILENAME; sub(/^lib\//, "", me); sub(/\.[ch]$/, "", me); start = 0 }
FNR == 1001 { say("longer than 1000 lines: which two things live in there?") }
length($0) > 100 { say("longer than 100 columns") }
/^#include "/ {
    inc = $2; gsub(/"|\.h/, "", inc)
    if (inc == me || inc ~ /^base\/(list|minmax|plural|way)$/ || own(inc) && own(inc) <= own(me))
        next
    if (inc in shared && index(me, inc "_") == 1)
        shared[inc]++
    else
        say(me " may not include " inc)
}
/^#include <hiredis/ && FILENAME != "lib/redis/conn/resp.c" { say("only lib/redis/conn/resp.c may include hiredis") }
/^#if(def|ndef)? / && !/_H$/ && me !~ /^base\// && FILENAME !~ /^lib\/redis\/conn\/(resp|tls_library)\.c$/ { say("conditional code above the ground floor") }
/^{/ { start = FNR }
/^}/ { if (start && FNR - start > 61) say("a function longer than 60 lines"); start = 0 }
END {
    for (inc in shared)
        if (!shared[inc]) {
            print "no earlier file includes " inc ".h any more: remove it from `shared` in tests/static/structure.awk"
            bad = 1
        }
    exit bad
}
