# What failed in the output of tests/run.sh: known things by their reason, others with a "!" and in their own words.
# awk -v server=NAME -f failures.awk lacks.txt LOG. Exit status 1: there are others.
FNR == NR {
    if ($1 == server && $2 == "-")
        note[substr($0, index($0, " - ") + 3)]
    else if ($1 == server) {
        begin[++known] = $2
        why[known] = substr($0, length($1 $2) + 3)
    }
    next
}
function add(check, words,    i) {
    if (seen[check, words]++)
        return
    for (i = 1; i <= known; i++)
        if (index(check, begin[i]) == 1) {
            if (!seen[check]++)
                note[why[i]] = note[why[i]] " " check
            return
        }
    others = others "    ! " check ": " substr(words, 1, 160) "\n"
}
/^== [^ :]+$/ { program = $2 }
/^== [^ ]+: exit status / && !(program in explained) { add(program, "exit status " $5 ", without a failed check") }
/^== [^ ]+: stopped after / { add(substr($2, 1, length($2) - 1) "/", "stopped after " $5 " s") }
match($0, /^[^ ]+:[0-9]+:[FES]:[^:]*:[^:]+:[0-9]+: /) {
    words = substr($0, RLENGTH + 1)
    explained[program]
    split($0, part, ":")
    add(program "/" part[5] ":" part[6], words)
}
END {
    for (reason in note)
        print "    " reason (note[reason] ? ":" note[reason] : "") | "sort"
    close("sort")
    printf "%s", others
    exit others != ""
}
