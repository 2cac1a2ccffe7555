// lost.js - notices that the program can no longer reach an event, a loop or the promise of a handler.
'use strict';

/** @type {FinalizationRegistry<() => void>} */
const registry = new FinalizationRegistry((onLost) => onLost());

/**
 * Calls `onLost` after the garbage collector has collected `target`.
 * @param {object} target
 * @param {object} owner for forget()
 * @param {() => void} onLost must not refer to the target, not even through the scope of a closure
 */
function whenLost(target, owner, onLost) {
  registry.register(target, onLost, owner);
}

/**
 * Releases the owner's callbacks without calling them.
 * @param {object} owner
 */
function forget(owner) {
  registry.unregister(owner);
}

module.exports = { forget, whenLost };
