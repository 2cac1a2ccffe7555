#!/bin/sh
# readme_test.sh LANGUAGE: prints the code in the section "Testing" of a binding's README.
awk '/^## / { section = $0 } section != "## Testing" { next } /^```/ { on = !on; next } on' "examples/$1/README.md" | grep ''
