# The bindings of examples/: each by its own language's tools, then every language beside every other.
LANGUAGES := $(patsubst tests/bindings/%.sh,%,$(filter-out %/ffi_header.sh,$(wildcard tests/bindings/*.sh)))
LANGUAGE_TESTS := $(LANGUAGES:%=language_%) beside_languages

# All of them ask the tools whether anything is to be done.
$(LANGUAGES:%=$(B)/languages/%/peer): $(B)/languages/%/peer: tests/bindings/%.sh lib
	$(call say,PEER,$*)B=$(B) $< build

$(LANGUAGES:%=$(B)/language_%): $(B)/language_%: tests/bindings/%.sh | lib
	@ln -sf ../$< $@

$(B)/beside_languages: $(B)/tests/bindings/main.o $(HARNESS) $(B)/libevbus.a | $(LANGUAGES:%=$(B)/languages/%/peer)
	$(call say,LD)$(TEST_LINK) -o $@ $(filter %.o %libevbus.a,$^) $(TEST_LIBS)

check-languages: | $(AFTER_DEPS)
	+@$(MAKE_ALL) $(LANGUAGE_TESTS:%=$(B)/%)
	@$(BUILT_WITH) tests/run.sh $(LANGUAGE_TESTS)
.PHONY: check-languages
