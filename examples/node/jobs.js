// jobs.js - the job whose handler is running. Events that it publishes are exempt from backlog limits.
'use strict';
const { AsyncLocalStorage } = require('node:async_hooks');

/** @type {AsyncLocalStorage<InstanceType<typeof import('./delivery.js').Delivery>>} */
const current = new AsyncLocalStorage();

/** The subscriptions that have run a job and have not ended. @type {Set<object>} */
const members = new Set();

/**
 * @template T
 * @param {object} member
 * @param {InstanceType<typeof import('./delivery.js').Delivery>} job
 * @param {() => T} handle
 */
function runJob(member, job, handle) {
  members.add(member);
  return current.run(job, handle);
}

/**
 * Tracking slows down all promises of the process, so it ends with the last member.
 * @param {object} member
 */
function forgetMember(member) {
  if (members.delete(member) && members.size === 0) current.disable();
}

/** Timers and connections that a handler has created can outlive its job. */
function isInJob() {
  const job = current.getStore();
  return job !== undefined && (job.isInHandler || job.handle !== null);
}

module.exports = { forgetMember, isInJob, runJob };
