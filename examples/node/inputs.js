// inputs.js - the input whose handler is running: an event of a group, claim, durable subscription or leader.
// Its acknowledgement waits for the events that the handler publishes.
// With the setting correlation.inherit, the events of all handlers are tracked.
'use strict';
const { AsyncLocalStorage } = require('node:async_hooks');

/** @typedef {InstanceType<typeof import('./delivery.js').Delivery>} Delivery */

/** @type {AsyncLocalStorage<Delivery>} */
const current = new AsyncLocalStorage();

/** The subscriptions that have handled an input and have not ended. @type {Set<object>} */
const subscriptions = new Set();

/**
 * @template T
 * @param {object} subscription
 * @param {Delivery} input
 * @param {() => T} handle
 */
function handleInput(subscription, input, handle) {
  subscriptions.add(subscription);
  return current.run(input, handle);
}

/**
 * Tracking slows down all promises of the process, so it ends with the last subscription that needs it.
 * @param {object} subscription
 */
function forgetSubscription(subscription) {
  if (subscriptions.delete(subscription) && subscriptions.size === 0) current.disable();
}

/** Timers and connections that a handler has created can outlive its input. */
function currentInput() {
  const input = current.getStore();
  return input && (input.isInHandler || input.handle !== null) ? input : undefined;
}

/** The event of an untracked handler, until its first await. It determines the correlation id. */
const trigger = { delivery: /** @type {Delivery | undefined} */ (undefined) };

module.exports = { currentInput, forgetSubscription, handleInput, trigger };
