# The length rules for Lua. A function has at most 60 lines between its first and its last, as in C. The lines of code
# outside all functions of a file count as one more function. A script for Redis has at most 200 lines.
# usage: awk -f tests/static/lua_lengths.awk FILE...
function say(line, text) {
    printf "%s:%d: %s\n", file, line, text
    bad = 1
}
function end_file() {
    if (outside > 60)
        say(1, outside " lines of code outside functions, more than 60")
    if (depth)
        say(1, "a block does not end")
}
# The line without its comment, and with empty strings.
function code_of(line,    code) {
    while (match(line, /'([^'\\]|\\.)*'|"([^"\\]|\\.)*"|--/)) {
        code = code substr(line, 1, RSTART - 1)
        if (substr(line, RSTART, 2) == "--")
            return code
        code = code "''"
        line = substr(line, RSTART + RLENGTH)
    }
    return code line
}
FNR == 1 { end_file(); file = FILENAME; outside = depth = functions = 0 }
FNR == 201 && file ~ /^lib\/redis\/scripts\// { say(FNR, "longer than 200 lines") }
{
    code = code_of($0)
    if (code ~ /\[=*\[/ || $0 ~ /^ *--\[=*\[/)
        say(FNR, "this check cannot read long strings and long comments")
    is_outside = !functions && code ~ /[^ ]/
    count = split(code, words, /[^A-Za-z0-9_]+/)
    for (i = 1; i <= count; i++) {
        if (words[i] == "function") {
            start[++depth] = FNR
            functions++
            is_outside = 0
        } else if (words[i] ~ /^(if|do|repeat)$/) {
            start[++depth] = 0
        } else if (words[i] ~ /^(end|until)$/ && start[depth--]) {
            functions--
            if (FNR - start[depth + 1] > 61)
                say(start[depth + 1], "a function longer than 60 lines")
        }
    }
    outside += is_outside
}
END { end_file(); exit bad }
