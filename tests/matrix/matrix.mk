# Small applications in every combination of subscription, settings and circumstance; see README.md in this folder.
MATRIX_PROGRAMS := $(B)/chaos-process $(B)/chaos-detour.so
MATRIX_PYTHON = B=$(B) PYTHONPATH=tests/chaos python3 -B
MATRIX = $(MATRIX_PYTHON) tests/matrix/matrix.py $(if $(JOBS),--jobs $(JOBS)) $(if $(SEED),--seed $(SEED))

check-matrix: $(MATRIX_PROGRAMS) $(patsubst %,$(RB)/%/chaos-process,$(filter $(NEWEST_RELEASE),$(WITH)))
	@$(if $(CELL),:,$(MATRIX_PYTHON) tests/matrix/test_matrix.py)
	@$(MATRIX) $(if $(CELL),--cell $(CELL)) $(if $(MINUTES),--minutes $(MINUTES)) $(if $(WITH),--with $(WITH)) \
		$(if $(KEEP),--keep)

check-matrix-triples: $(MATRIX_PROGRAMS)
	@$(MATRIX) --minutes $(or $(MINUTES),20)

.PHONY: check-matrix check-matrix-triples
