// owned.js - handles of the library that are released even if their thread is terminated.
//
// worker.terminate() runs no more JavaScript, but it runs the cleanup hooks of Node-API, the newest first. The
// library's own release functions serve as hooks. V8 stops a thread only where a JavaScript function or an
// iteration begins, so there must be neither between a call of the library and the change of its hook.
'use strict';
const koffi = require('koffi');
const { library } = require('./library.js');
const { C, check } = require('./native.js');

const node = koffi.load(null);
const addHook = node.func('int napi_add_env_cleanup_hook(void *env, void *hook, void *argument)');
const removeHook = node.func('int napi_remove_env_cleanup_hook(void *env, void *hook, void *argument)');

// Addresses, because koffi cannot read its own pointer objects once the thread is being terminated.
const env = koffi.address(koffi.node.env);

/**
 * @param {string} opener the name of the library's function that returns a handle
 * @param {string} releaser that of the one that releases it
 */
function owned(opener, releaser) {
  const [open, release] = [C[opener], C[releaser]];
  const releaseAsync = release.async;
  const hook = koffi.address(library.symbol(releaser));
  return {
    /**
     * @param {unknown[]} parameters
     * @returns {bigint}
     */
    open(...parameters) {
      const handle = open(...parameters);
      if (handle !== null) addHook(env, hook, handle);
      return check(handle);
    },

    /**
     * @param {bigint | null} handle
     * @param {() => void} [onDone] it is then released on another thread
     */
    release(handle, onDone) {
      removeHook(env, hook, handle);
      if (onDone) releaseAsync(handle, onDone);
      else release(handle);
    },
  };
}

const buses = owned('evbus_open', 'evbus_free');
const queues = owned('evbus_queue_open', 'evbus_queue_free');
const subscriptions = owned('evbus_queue_subscribe', 'evbus_unsubscribe');

module.exports = { buses, queues, subscriptions };
