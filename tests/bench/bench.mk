# The programs of the suite. A peer whose library is missing is not built, and the suite says so.
BENCH_CFLAGS = $(STD) $(WARN) $(HARDEN) -Iinclude $(PKG_CFLAGS) $(BENCH_PEER_CFLAGS) $(CFLAGS)
BENCH_PEERS = $(shell $(PKG_CONFIG) --exists gobject-2.0 && echo peer_gsignal; \
	$(PKG_CONFIG) --exists libzmq && echo peer_zmq; \
	$(PKG_CONFIG) --exists libnats && echo peer_nats)
BENCH := bench local threads wire peer_bare peer_raw peer_hiredis feeder receivers.ok

$(B)/tests/bench/%.o: tests/bench/%.c | $(B)/deps.ok
	@mkdir -p $(@D)
	$(call say,CC,$<)$(CC) $(BENCH_CFLAGS) -MMD -MP -c $< -o $@

$(B)/tests/bench/peer_gsignal.o: BENCH_PEER_CFLAGS = $(shell $(PKG_CONFIG) --cflags gobject-2.0)
$(B)/tests/bench/peer_zmq.o: BENCH_PEER_CFLAGS = $(shell $(PKG_CONFIG) --cflags libzmq)
$(B)/tests/bench/peer_nats.o: BENCH_PEER_CFLAGS = $(shell $(PKG_CONFIG) --cflags libnats)

# It looks inside the library.
$(B)/tests/bench/count.o: BENCH_PEER_CFLAGS = -iquote lib

bench_objects = $(patsubst %,$(B)/tests/bench/%.o,$(1))
$(B)/bench/%: $(call bench_objects,probe)
	@mkdir -p $(@D)
	$(call say,LD)$(CC) $(LTO) $(CFLAGS) $(LDFLAGS) -o $@ $^ $(BENCH_LIBS) -pthread

$(B)/bench/bench: $(call bench_objects,bench rows needs run server nats judge json awake resp)
$(B)/bench/local: $(call bench_objects,local) $(OBJ)
$(B)/bench/threads: $(call bench_objects,threads crew) $(OBJ)
$(B)/bench/wire: $(call bench_objects,wire wire_latency wire_request wire_drain wire_watch wire_cluster masters wire_pair pair latency resp) $(OBJ)
$(B)/bench/feeder: $(call bench_objects,feeder) $(OBJ)
$(B)/bench/count: $(call bench_objects,count) $(B)/libevbus.a
$(B)/bench/peer_raw: $(call bench_objects,peer_raw raw_masters masters raw_pair raw_tls pair latency resp)
$(B)/bench/peer_bare: $(call bench_objects,peer_bare bare_redis crew resp)
$(B)/bench/peer_hiredis: $(call bench_objects,peer_hiredis hiredis_latency latency resp)
$(B)/bench/peer_gsignal: $(call bench_objects,peer_gsignal)
$(B)/bench/peer_zmq: $(call bench_objects,peer_zmq)
$(B)/bench/peer_nats: $(call bench_objects,peer_nats pair)

$(B)/bench/bench: BENCH_LIBS = -lm
$(B)/bench/local $(B)/bench/threads $(B)/bench/wire $(B)/bench/count $(B)/bench/feeder: BENCH_LIBS = $(PKG_LIBS)
$(B)/bench/peer_raw: BENCH_LIBS = $(shell $(PKG_CONFIG) --libs openssl)
$(B)/bench/peer_hiredis: BENCH_LIBS = $(shell $(PKG_CONFIG) --libs hiredis libevent jansson)
$(B)/bench/peer_gsignal: BENCH_LIBS = $(shell $(PKG_CONFIG) --libs gobject-2.0)
$(B)/bench/peer_zmq: BENCH_LIBS = $(shell $(PKG_CONFIG) --libs libzmq)
$(B)/bench/peer_nats: BENCH_LIBS = $(shell $(PKG_CONFIG) --libs libnats)

# The languages' tools decide what is out of date.
$(B)/bench/receivers.ok: $(B)/bench/feeder lib
	$(call say,GEN,$(B)/bench/receive_*)B=$(B) IOREDIS=$(filter ioredis@%,$(BESIDE_NPM)) tests/bench/receivers/build.sh

# A make of its own, so that the peers are looked for after `make deps`.
bench: | $(B)/deps.ok
	@$(MAKE) --no-print-directory bench-programs
	@BENCH_COMMIT=$$(git describe --always --dirty 2>/dev/null) $(B)/bench/bench

bench-programs: $(addprefix $(B)/bench/,$(BENCH) \
	$(if $(filter bench-programs,$(MAKECMDGOALS)),$(BENCH_PEERS)))

# What an event costs and what takes memory, by subscribers, types, threads and more: a page of plots.
bench-plots: | $(B)/deps.ok
	+@$(MAKE) -s --no-print-directory bench-programs
	@BENCH_ROWS=by- BENCH_JSON=$(B)/bench.json $(B)/bench/bench
	@python3 tests/bench/plot.py $(B)/bench.json >$(B)/bench.svg && echo $(B)/bench.svg

# Instructions of the pure paths against tests/bench/counts.txt, or COUNTS=FILE. After a change that is meant to cost
# something, bench-baseline writes that file anew: commit it with the change.
bench-check bench-baseline: | $(B)/deps.ok
	@command -v valgrind >/dev/null || { echo '$@ needs valgrind: run "make deps-all".' >&2; exit 1; }
	+@$(MAKE) -s --no-print-directory $(B)/bench/count
	@B=$(B) CC="$(CC)" CFLAGS="$(CFLAGS)" tests/bench/counts.sh $(if $(filter bench-baseline,$@),--renew)

.PHONY: bench bench-programs bench-plots bench-check bench-baseline
