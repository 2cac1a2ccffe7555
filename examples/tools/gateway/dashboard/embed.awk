# Makes the C file that holds the files of the dashboard. index.html is "/", others are "/dashboard/NAME".
# usage: awk -f examples/tools/gateway/dashboard/embed.awk FILE... >files.c
BEGIN {
    type["html"] = "text/html; charset=utf-8"
    type["css"] = "text/css; charset=utf-8"
    type["js"] = "text/javascript; charset=utf-8"
    type["svg"] = "image/svg+xml"
    print "#include \"dashboard.h\"\nconst struct dashboard_file dashboard_files[] = {"
}
FNR == 1 {
    if (path) print "},"
    name = FILENAME
    sub(/.*\//, "", name)
    path = name == "index.html" ? "/" : "/dashboard/" name
    end = name
    sub(/.*\./, "", end)
    printf "{.path = \"%s\", .type = \"%s\", .text =", path, type[end]
}
{
    gsub(/["\\?]/, "\\\\&") # with question marks, trigraphs
    printf "\n\"%s\\n\"", $0
}
END { print "},\n{.path = NULL}};" }
