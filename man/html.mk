# The manual for browsers, in build/html; begin with index.html.
html: $(B)/html/index.html

$(B)/html/index.html: man/README.md $(wildcard man/*.[1-9] man/html.*)
	@command -v mandoc >/dev/null || { echo 'make html needs mandoc: run "make deps".' >&2; exit 1; }
	$(call say,HTML)man/html.sh $(VERSION) $(@D)

check-html: html
	@$(BUILT_WITH) tests/docs/html_links.sh

.PHONY: html check-html
