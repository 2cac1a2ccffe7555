// flow.js - the events and jobs of one correlation id as a tree, by the rules of the tool's flow.h.
import { exact } from './gateway.js';
import { groupBy } from './view.js';

/**
 * @typedef {import('./search.js').Job} Job
 * @typedef {{ event: any, jobs: Job[], isScheduled: boolean, cause?: Step, depth?: number }} Step
 */

/** @type {(event: any) => string | undefined} wire.attributes decides where attributes are. */
const failedIdOf = (event) => event.attrs?.['dead.id'] ?? event['dead.id'];

/** @type {(step: Step) => number[]} */
function orderOf({ event, isScheduled }) {
    const place = event.position ? String(event.position).split('-').map(Number) : [Date.parse(event.timestamp), 0];
    return [isScheduled ? 2 : Number(event.eventId !== event.correlationId), ...place];
}

/** @type {(a: Step, b: Step) => number} */
function byPosition(a, b) {
    const other = orderOf(b);
    return orderOf(a).map((value, i) => value - other[i]).find(Boolean) ?? 0;
}

/** @type {(events: any[], jobs: Job[]) => Step[]} A job supplies its event if the history lacks it. */
function stepsOf(events, jobs) {
    const steps = new Map();
    const add = (event, isScheduled) => {
        const key = `${isScheduled} ${event.type} ${event.eventId}`;
        return steps.get(key) ?? steps.set(key, { event, jobs: [], isScheduled }).get(key);
    };
    events.forEach((event) => add(event, false));
    for (const job of jobs) {
        const isScheduled = job.state === 'scheduled';
        const step = steps.get(`${isScheduled} ${job.type} ${job.id}`) ?? add(job.envelope
            ? JSON.parse(job.envelope, exact) : { type: job.type, eventId: job.id, timestamp: job.time }, isScheduled);
        step.jobs.push(job);
    }
    return [...steps.values()].sort(byPosition);
}

/** @type {(pattern: string, type: string) => boolean} */
function matches(pattern, type) {
    const [wanted, words] = [pattern.split('.'), type.split('.')];
    return (wanted.at(-1) === '>' ? words.length >= wanted.length : words.length === wanted.length) &&
        wanted.every((word, i) => ['*', '>', words[i]].includes(word));
}

/** @type {(services: any[], name: string) => ?string[]} Null if they are unknown, or include a glob. */
function patternsOf(services, name) {
    const known = services.filter((one) => one.name === name && !one.subscriptions_omitted);
    const patterns = [...new Set(known.flatMap((one) => one.subscriptions.map(({ pattern }) => pattern)))];
    return known.length && !patterns.some((pattern) => pattern.startsWith('glob:')) ? patterns : null;
}

/** @type {(event: any, earlier: Step[], patterns: ?string[]) => Step | undefined} `earlier` is latest first. */
function causeOf(event, earlier, patterns) {
    if (failedIdOf(event))
        return earlier.find((other) => other.event.eventId === failedIdOf(event));
    for (const other of earlier) {
        const isLetter = Boolean(failedIdOf(other.event));
        const isOwn = other.event.source === event.source;
        const isInput = patterns?.some((pattern) => matches(pattern, String(other.event.type))) ?? (!isOwn && !isLetter);
        if (isInput && !other.isScheduled)
            return other;
        if (isOwn && !isLetter)
            return other.cause;
    }
    return undefined;
}

/** @type {(events: any[], jobs: Job[], services: any[]) => Step[]} Depth first. */
export function arrange(events, jobs, services) {
    const steps = stepsOf(events, jobs);
    steps.forEach((step, i) => {
        step.cause = causeOf(step.event, steps.slice(0, i).reverse(), patternsOf(services, step.event.source));
        step.depth = step.cause ? step.cause.depth + 1 : 0;
    });
    const effects = groupBy(steps.reverse(), (step) => step.cause);
    const pending = effects.get(undefined) ?? [];
    const arranged = [];
    while (pending.length) {
        arranged.push(pending.pop());
        pending.push(...effects.get(arranged.at(-1)) ?? []);
    }
    return arranged;
}
