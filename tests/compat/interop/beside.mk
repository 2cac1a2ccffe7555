# Programs with event buses of their own beside this library. Each is built or copied to where its packages are.
BB := $(B)/beside
BESIDE_NPM := ioredis@6.2.0 cloudevents@10.0.0 eslint@10.17.0 @eslint/js@10.0.1 playwright-core@1.66.1 \
	puppeteer-core@26.4.0 axe-core@4.14.2

$(BB)/member: tests/compat/interop/member.c $(B)/libevbus.a | $(B)/jansson.ok
	@mkdir -p $(@D)
	$(call say,LD)$(CC) $(TEST_CFLAGS) $(LDFLAGS) -o $@ $^ $(PKG_LIBS) $(JSON_LIBS) -pthread

# redigo comes from the system's package manager: no module is downloaded.
BESIDE_GO = GO111MODULE=off GOFLAGS= GOPATH="/usr/share/gocode:$$(go env GOPATH)" GOCACHE=$(abspath $(BB))/go-cache go

$(BB)/peer-go: tests/compat/interop/peer.go
	@mkdir -p $(@D)
	@$(BESIDE_GO) list github.com/gomodule/redigo/redis >/dev/null 2>&1 || { \
	echo 'A test beside programs in Go needs Go and redigo: run "make deps-all".' >&2; exit 1; }
	$(call say,GO)$(BESIDE_GO) build -o $@ $<

$(BB)/peer.py: tests/compat/interop/peer.py
	@mkdir -p $(@D)
	@install -m 755 $< $@

$(BB)/peer.mjs: tests/compat/interop/peer.mjs $(BB)/npm.ok
	@install -m 755 $< $@

$(BB)/eslint.config.mjs: tests/compat/interop/eslint.config.mjs
	@mkdir -p $(@D)
	@install -m 644 $< $@

$(BB)/npm.ok: tests/compat/interop/beside.mk
	@mkdir -p $(@D)
	@command -v node >/dev/null && command -v npm >/dev/null || { \
	echo 'A test beside programs in JavaScript needs node and npm: run "make deps-all".' >&2; exit 1; }
	$(call say,NPM)npm install --prefix $(BB) --loglevel=error --no-save --no-package-lock --no-audit --no-fund \
	$(BESIDE_NPM) >/dev/null
	@touch $@

$(B)/beside_others: $(B)/tests/compat/interop/main.o $(HARNESS) $(B)/libevbus.a \
	$(addprefix $(BB)/,member peer-go peer.py peer.mjs)
	$(call say,LD)$(TEST_LINK) -o $@ $(filter %.o %libevbus.a,$^) $(TEST_LIBS)

# The dashboard of evbus-gateway in a browser.
$(BB)/dashboard.mjs: tests/compat/interop/dashboard.mjs $(BB)/npm.ok
	@install -m 755 $< $@

$(BB)/service: tests/compat/interop/service.c $(B)/libevbus.a
	@mkdir -p $(@D)
	$(call say,LD)$(CC) $(TEST_CFLAGS) $(LDFLAGS) -o $@ $^ $(PKG_LIBS) -pthread

$(B)/beside_dashboard: $(BB)/dashboard.mjs $(B)/evbus-gateway $(B)/evbus $(BB)/service
	@ln -sf beside/dashboard.mjs $@

# The same incidents in the health report, the metrics and alerts, the tool and the dashboard.
$(BB)/incidents.mjs: tests/compat/interop/incidents.mjs $(BB)/npm.ok
	@install -m 755 $< $@

$(B)/incidents: $(BB)/incidents.mjs $(B)/evbus-gateway $(B)/evbus $(BB)/service
	@ln -sf beside/incidents.mjs $@

# examples/notifications and the code of evbus_browsers(7), in each browser.
NOTIFICATIONS := $(patsubst examples/%,$(BB)/%,$(wildcard $(addprefix examples/notifications/,*.js *.json public/*)))
BROWSER_TESTS := browser_chromium browser_firefox browser_webkit

$(NOTIFICATIONS): $(BB)/%: examples/%
	@mkdir -p $(@D)
	@install -m 644 $< $@

$(BB)/notifications/npm.ok: $(BB)/notifications/package.json | $(BB)/npm.ok
	$(call say,NPM)npm install --prefix $(@D) --loglevel=error --include=dev --no-package-lock --no-audit --no-fund >/dev/null
	@touch $@

$(BB)/notifications/browser_drivers.mjs: tests/compat/interop/browser_drivers.mjs
	@mkdir -p $(@D)
	@install -m 644 $< $@

$(BB)/notifications/browsers.mjs: tests/compat/interop/browsers.mjs $(NOTIFICATIONS) \
	$(addprefix $(BB)/notifications/,browser_drivers.mjs npm.ok)
	@install -m 755 $< $@

$(BROWSER_TESTS:%=$(B)/%): $(BB)/notifications/browsers.mjs $(B)/evbus-gateway $(B)/evbus
	@ln -sf beside/notifications/browsers.mjs $@

check-browsers: | $(AFTER_DEPS)
	+@$(MAKE_ALL) $(BROWSER_TESTS:%=$(B)/%)
	@EVB_TEST_REAL_TIME=1 $(BUILT_WITH) tests/run.sh $(or $(ONLY),$(BROWSER_TESTS))

check-beside: | $(AFTER_DEPS)
	+@$(MAKE_ALL) $(addprefix $(B)/,$(call programs_of,$(or $(ONLY),$(BESIDE_CHECKS))))
	@$(BUILT_WITH) tests/run.sh $(or $(ONLY),$(BESIDE_CHECKS))
.PHONY: check-beside check-browsers
