# Makes the C file that holds the scripts, in the order of enum evb_script: EVB_SCRIPT_APPEND is append.lua. A line
# "-- with newest, oldest" takes in other files at that place. Comments on lines of their own, indentation and empty
# lines are not sent to Redis.
# usage: awk [-v first=FILE.lua] -f lib/redis/scripts/embed.awk lib/redis/conn/script.h >scripts.c
# first: stands before each script (tests)
function add(file,    line, found, parts, n, i) {
    while ((found = (getline line <file)) > 0) {
        sub(/^[ \t]+/, "", line)
        if (line ~ /^-- with [a-z_, ]+$/) {
            n = split(substr(line, 9), parts, /, */)
            for (i = 1; i <= n; i++)
                add(path(parts[i]))
        } else if (line != "" && line !~ /^--/) {
            gsub(/["\\]/, "\\\\&", line)
            printf "\n\"%s\\n\"", line
        }
    }
    close(file)
    if (found < 0) {
        print file ": cannot be read" >"/dev/stderr"
        exit 1
    }
}
function path(name) { return "lib/redis/scripts/" name ".lua" }
BEGIN { print "#include \"redis/conn/script.h\"\nconst char *const evb_script_texts[EVB_SCRIPTS] = {" }
/^    EVB_SCRIPT_[A-Z_]+,/ {
    sub(/,.*/, ""); sub(/^ */, "")
    printf "[%s] = (", $0
    if (first)
        add(first)
    add(path(tolower(substr($0, 12))))
    print "),"
}
END { print "};" }
