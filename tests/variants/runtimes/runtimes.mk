# The Python and Node.js packages on the oldest runtime that each promises, and on the newest of conda-forge.
# The services of examples/ffi/ on its newest OpenJDK and .NET.
RUNTIME_TESTS := python_oldest python_newest python_free_threaded node_oldest node_newest java_newest dotnet_newest
SELECTED_RUNTIMES = $(or $(ONLY),$(RUNTIME_TESTS))

conda_python_oldest = python=$(shell sed -n 's/^requires-python = ">=\(.*\)"/\1/p' examples/python/pyproject.toml)
conda_python_newest = postgresql psycopg psycopg2 'pydantic>=2' django sqlalchemy opentelemetry-sdk uvicorn python
conda_python_free_threaded = python-freethreading
conda_node_oldest = nodejs=$(shell sed -n 's/^ *"node": ">=\(.*\)".*/\1/p' examples/node/package.json)
conda_node_newest = nodejs
conda_java_newest = 'openjdk>=22'
conda_dotnet_newest = 'dotnet>=8'

$(RUNTIME_TESTS:%=$(B)/runtimes/%/ok): $(B)/runtimes/%/ok: tests/variants/runtimes/runtimes.mk
	$(call say,GET,$*)tests/harness/fetch_conda.sh $(@D) $(conda_$*) && touch $@

$(RUNTIME_TESTS:%=$(B)/%): $(B)/%: | $(B)/runtimes/%/ok lib $(B)/$(MODULE) $(B)/evbus
	@ln -sf $(abspath tests/variants/runtimes/test.sh) $@

$(B)/node_oldest $(B)/node_newest: | $(B)/languages/node/driver

check-runtimes: | $(AFTER_DEPS)
	$(if $(filter-out $(RUNTIME_TESTS),$(ONLY)),$(error choose ONLY from $(RUNTIME_TESTS)))
	+@$(MAKE_ALL) $(SELECTED_RUNTIMES:%=$(B)/%)
	@for name in $(SELECTED_RUNTIMES); do echo "$$name is $$(ls $(B)/runtimes/$$name/tree/conda-meta | \
		sed -nE 's/^(python|nodejs|openjdk|dotnet)-([0-9.]+)-.*/\1 \2/p')."; done
	@$(BUILT_WITH) $(LONG_RUN) tests/run.sh $(SELECTED_RUNTIMES)
.PHONY: check-runtimes
