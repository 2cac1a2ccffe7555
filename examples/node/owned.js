// owned.js - handles of the library that are released even if their thread is terminated.
//
// worker.terminate() runs no more JavaScript, but it runs the cleanup hooks of Node-API, the newest first. The
// library's own release functions serve as hooks.
import koffi from 'koffi';
import { library } from './library.js';

const node = koffi.load(null);
const addHook = node.func('int napi_add_env_cleanup_hook(void *env, void *hook, void *argument)');
const removeHook = node.func('int napi_remove_env_cleanup_hook(void *env, void *hook, void *argument)');

/**
 * Calls `release(handle)` when this thread ends.
 * @param {'evbus_free' | 'evbus_queue_free' | 'evbus_unsubscribe'} release
 * @param {bigint | null} handle
 * @returns {() => void} cancels that; must be called before the handle is released in another way
 */
export function releaseWithThread(release, handle) {
  const hook = library.symbol(release);
  addHook(koffi.node.env, hook, handle);
  return () => removeHook(koffi.node.env, hook, handle);
}
