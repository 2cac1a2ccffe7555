# The order of SRC in the Makefile, on linker symbols: an object uses only symbols that objects before it define.
# The ways up are function pointers and the table of features.
# usage: nm -A -P -g OBJECT... | awk -f tests/static/symbols.awk, with the objects in the order of SRC

# The core calls the features through evb_features[], whose rows are evb_feature_NAME.
function is_feature_table(user, symbol) {
    return symbol == "evb_features" && user ~ /^bus\// || user == "features/features" && symbol ~ /^evb_feature_/
}
# The one exception: these files of consumer groups still call each other. Remove it when they no longer do.
function in_group_cycle(file) {
    return file ~ /^features\/group\/group(_hand|_read|_feed)?$/
}
function report(text) {
    print text
    bad = 1
}
{
    file = $1; sub(/^.*\/lib\//, "", file); sub(/\.o:$/, "", file)
    if ($3 !~ /^[Uvw]$/)
        definer[$2] = file
    else if (!($2 in definer)) {
        users[++count] = file
        symbols[count] = $2
    }
}
END {
    for (i = 1; i <= count; i++) {
        if (!(symbols[i] in definer) || is_feature_table(users[i], symbols[i]))
            continue
        if (in_group_cycle(users[i]) && in_group_cycle(definer[symbols[i]]))
            exception_needed = 1
        else
            report("lib/" users[i] ".c uses " symbols[i] " of lib/" definer[symbols[i]] ".c, which comes later in SRC")
    }
    if (!exception_needed)
        report("the files of features/group/ are in order now: remove in_group_cycle from tests/static/symbols.awk")
    exit bad
}
