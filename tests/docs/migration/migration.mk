# The programs of examples/migration, with the TypeScript compiler that checks the Node.js package.
MIGRATION_NPM = $(filter ioredis@%,$(BESIDE_NPM)) $(shell grep -oE '(typescript|@types/node)@[0-9.]+' tests/bindings/node.sh)

$(B)/migration: tests/docs/migration/run.py tests/docs/migration/cluster_pods.js $(B)/languages/node/driver
	$(call say,GEN)B=$(B) NPM='$(MIGRATION_NPM)' tests/docs/migration/build.sh
	@ln -sf $(abspath $<) $@

LANGUAGE_TESTS += migration
