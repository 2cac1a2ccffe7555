// testing.js - tests without a Redis server, with simulated outages and time. See evbus_memory(3).
'use strict';
const { randomUUID } = require('node:crypto');
const { promisify } = require('node:util');
const { library } = require('./library.js');
const { check, EvbusError, text, toMs } = require('./native.js');
const { addStore, stores } = require('./servers.js');

/** @typedef {import('./evbus.js').TestStore} Api */

const [SERVES, AWAY, SILENT] = [0, 1, 2];

const advance = promisify(library.func('int evbus_memory_advance(int64_t ms)').async);
const delay = library.func('int evbus_memory_delay(const char *url, int64_t ms)');
const loseAnswers = library.func('int evbus_memory_lose_answers(const char *url, int count)');
const reset = library.func('int evbus_memory_reset(const char *url)');
const setState = library.func('int evbus_memory_set(const char *url, int state)');
const watch = library.func('int evbus_memory_watch(void *sub, int on)');

/** @implements {Api} */
class TestStore {
  constructor(url = `memory://${randomUUID()}`) {
    this.url = text('the URL', url);
    this.restore();
    addStore(this);
  }

  /** @type {Api['advance']} */
  async advance(ms) {
    if (ms < 0) throw new RangeError('the time must not be negative');
    // On another thread, so that handlers can run. The library's message stays on that thread.
    const code = Number(await advance(toMs('the time', ms)));
    if (code < 0)
      throw new EvbusError(code, 'handlers are still busy after 10 seconds: does one wait for the test?');
  }

  idle() {
    return this.advance(0);
  }

  /** @type {Api['outage']} */
  outage({ silent = false } = {}) {
    check(setState(this.url, silent ? SILENT : AWAY));
  }

  restore() {
    check(setState(this.url, SERVES));
  }

  /** @type {Api['delay']} */
  delay(ms) {
    check(delay(this.url, toMs('the delay', ms)));
  }

  /** @type {Api['loseAnswers']} */
  loseAnswers(count) {
    check(loseAnswers(this.url, count));
  }

  close() {
    stores.delete(this);
    check(reset(this.url));
  }
}

module.exports = { TestStore, watch };
