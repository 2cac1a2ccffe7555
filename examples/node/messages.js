// messages.js - rewords the library's messages, so that they name this package's functions.
'use strict';

/** @type {Array<[RegExp, string]>} */
const wordings = [
  [/; call again, or evbus_free\(\)/, ''],
  [/let evbus_close\(\) finish before evbus_free\(\).*/, 'await close(), with a longer timeout'],
  [/the first call of evbus_close\(\)/, 'close()'],
  [/evbus_history\(\) with dead=yes/, 'history({ dead: true })'],
  [/^evbus_config_load_(env|vars):/, 'the option env:'],
];

/** Methods by the names of their C functions, without the prefix and suffixes. @type {Record<string, string>} */
const methods = {
  dead_drop: 'dropDead',
  dead_retry: 'retryDead',
  durable_delete: 'deleteDurable',
  group_delete: 'deleteGroup',
  group_limit: 'limitGroup',
  group_pause: 'pauseGroup',
  group_purge: 'purgeGroup',
  group_resume: 'resumeGroup',
  job_remove: 'removeJob',
  job_run: 'runJob',
  jobs: 'jobs',
  reply_error: 'refuse',
  set_password: 'setPassword',
};
const sameName =
  'ack cancel claim close durables fail groups health history publish reconnect reject release renew reply ' +
  'request return services stats subscribe';
for (const name of sameName.split(' ')) methods[name] = name;

/** A call, or the name with which a message begins. Manual pages, such as evbus_acl(7), do not match. */
const mention = /\bevbus_(?:queue_|event_)?(\w+?)(?:_json)?(?:_async)?(?:\(\)|(?=: ))/g;

/** @param {string} message */
function reword(message) {
  if (!message.includes('evbus_')) return message;
  for (const [wording, replacement] of wordings) message = message.replace(wording, replacement);
  return message.replace(mention, (all, name) => (Object.hasOwn(methods, name) ? `${methods[name]}()` : all));
}

module.exports = { reword };
