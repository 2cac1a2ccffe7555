# Makes the C file that holds the scripts. Each row of enum evb_script names its file in a comment. A line
# "--@include FILE" stands for that file. Comments on lines of their own, indentation and empty lines are not sent to
# Redis.
# usage: awk [-v first=FILE.lua] -f lib/redis/scripts/embed.awk lib/redis/conn/script.h >scripts.c
# first: stands before each script (tests)
function add(file,    line, found) {
    while ((found = (getline line <file)) > 0) {
        sub(/^[ \t]+/, "", line)
        if (sub(/^--@include +/, "", line)) {
            add(folder line)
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
BEGIN {
    folder = "lib/redis/scripts/"
    print "#include \"redis/conn/script.h\"\nconst char *const evb_script_texts[EVB_SCRIPTS] = {"
}
/^    EVB_SCRIPT_[A-Z_]+,/ {
    printf "[%s] = (", substr($1, 1, length($1) - 1)
    if (first)
        add(first)
    add(folder $3)
    print "),"
}
END { print "};" }
