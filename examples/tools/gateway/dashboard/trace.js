// trace.js - the view of one correlation id: its events as a tree, and the state of their jobs.
import { dataText, reachText } from './events.js';
import { nameOf } from './fleet.js';
import { ask, exact, UNLIMITED } from './gateway.js';
import { dueInMs, stateBadge } from './jobs.js';
import { byId, command, duration, make, milliseconds, plural, say, time } from './text.js';
import { button, keyed, link, note, patch, render } from './view.js';

/**
 * @typedef {import('./search.js').Job} Job
 * @typedef {{ event: any, jobs: Job[], scheduled: boolean, depth: number, publishedMs?: number }} Step
 * @typedef {{ id: string, steps: Step[], warnings: string[], opened: Set<string>, at: number,
 *     isLoading: boolean, hasFailed?: boolean, timer?: number }} Trace
 */

const REST_MS = 2000;
const REST_FACTOR = 20; // a search is repeated after this multiple of its duration
const DEPTH_MOST = 8;

/** @type {?Trace} */
let current = null;

/** @type {(id: string) => Promise<{ steps: Step[], warnings: string[], hasFailed: boolean, at: number }>} */
async function find(id) {
    const { steps, metadata } = await ask(`api/events/trace?${new URLSearchParams({ correlationId: id })}`, UNLIMITED, exact);
    const warnings = [reachText(metadata), metadata.historyError && `The history is missing: ${metadata.historyError}.`,
        metadata.jobsError && `Jobs are missing: ${metadata.jobsError}.`,
        metadata.warning && `${metadata.warning}.`,
        metadata.truncated && `The trace is too large to show in full: use "${command('history', '--trace', id)}".`];
    steps.forEach((step) => step.jobs.forEach((job) => { job.loadedAt = Date.now(); }));
    const hasFailed = steps.length === 0 && (Boolean(metadata.historyError) || !metadata.redisAvailable);
    return { steps, warnings: warnings.filter(Boolean), hasFailed, at: Date.now() };
}

/** @type {(trace: Trace) => Promise<void>} */
async function load(trace) {
    if (trace !== current || trace.isLoading)
        return;
    const began = Date.now();
    trace.isLoading = true;
    clearTimeout(trace.timer);
    const found = await find(trace.id).catch((error) =>
        ({ warnings: [`The search failed: ${error.message}.`], hasFailed: true, at: trace.steps.length ? trace.at : Date.now() }));
    Object.assign(trace, found, { isLoading: false,
        timer: setTimeout(load, Math.max(REST_MS, REST_FACTOR * (Date.now() - began)), trace) });
    render();
}

/** @type {(job: Job) => Element} */
function jobOf(job) {
    const parts = [job.blocked && 'behind its key', job.holder && `at ${nameOf(job.holder)}`,
        job.attempts > 0 && plural(job.attempts, 'attempt'),
        job.next_at_ms && (dueInMs(job) > 0 ? `due in ${duration(dueInMs(job))}` : 'due now')];
    return make('p', {}, stateBadge(job), ' ', link('jobs', job.group ? `group ${job.group}` : 'job', { id: job.id }),
        ...parts.filter(Boolean).map((part) => `, ${part}`),
        job.reason ? make('b', { className: 'error' }, `Last failure: ${job.reason}`) : '');
}

/** @type {(steps: Step[]) => number | undefined} The time from which the offsets count. */
const beginOf = (steps) => steps.find((step) => step.publishedMs)?.publishedMs;

/** @type {(step: Step, begin: number) => Element} */
function timeOf({ event, scheduled, publishedMs }, begin) {
    const due = `due at ${time(event.timestamp)}`;
    if (!publishedMs)
        return make('time', {}, scheduled ? due : `published early (was ${due})`);
    const after = publishedMs - begin;
    const offset = `${after < 0 ? '−' : '+'}${(Math.abs(after) < 60000 ? milliseconds : duration)(Math.abs(after))}`;
    return make('time', { title: time(publishedMs) }, offset, Date.parse(event.timestamp) > publishedMs ? ` (was ${due})` : '');
}

/** @type {(step: Step, begin: number) => Element} */
function rowOf(step, begin) {
    const { event, jobs, depth, scheduled } = step;
    const key = `${scheduled} ${event.type} ${event.eventId}`;
    const open = current.opened.has(key);
    const onclick = (click) => {
        click.preventDefault();
        current.opened[open ? 'delete' : 'add'](key);
        render();
    };
    const head = make('p', {}, make('strong', {}, String(event.type)), ' ', make('span', {}, String(event.source ?? '')), ' ',
        timeOf(step, begin));
    const data = make('details', { open }, make('summary', { onclick }, dataText(event).slice(0, 300)),
        open ? make('pre', {}, JSON.stringify(event, null, 2)) : '');
    const indents = Array.from({ length: Math.min(depth, DEPTH_MOST) }, () => make('i'));
    return keyed(key, make('li', { ariaLevel: String(depth + 1) },
        make('div', { className: 'step' }, ...indents, make('div', {}, head, data)),
        make('div', { className: 'jobs' }, ...jobs.map(jobOf))));
}

/** @type {(trace: Trace) => string} */
function summaryOf({ steps, warnings, hasFailed, at }) {
    if (hasFailed && steps.length > 0)
        return `The lookup failed. This is the result of ${time(at)}.`;
    if (steps.length === 0 && warnings.length > 0)
        return `The lookup ${hasFailed ? 'failed' : 'was incomplete'}, so this correlation id may still have events or jobs.`;
    if (steps.length === 0)
        return 'No event or job was found with this correlation id.';
    const services = new Set(steps.map(({ event }) => event.source)).size;
    const unfinished = steps.flatMap((step) => step.jobs).length;
    const jobs = unfinished ? `; ${plural(unfinished, 'unfinished job')}` : '';
    const start = beginOf(steps) ? `, starting at ${time(beginOf(steps))}` : '';
    return `${plural(steps.length, 'event')} of ${plural(services, 'service')}${start}${jobs}.`;
}

/** @type {(parameters: Record<string, string>) => void} */
export function showTrace({ id = '' }) {
    if (id !== current?.id) {
        current = { id, steps: [], warnings: [], opened: new Set(), at: 0, isLoading: false };
        byId('trace-id').value = id;
        if (id)
            load(current);
    }
    const { steps, warnings, at } = current;
    say('trace-what', at ? summaryOf(current) : id ? 'Searching …' : 'Enter a correlation id.');
    const begin = beginOf(steps);
    patch('trace-events', ...steps.map((step) => rowOf(step, begin)));
    patch('trace-notes', ...warnings.map((text) => note(text, 'error')), at && make('p', { className: 'remark' },
        `Result of ${time(at)}. Each event is shown under its cause. `,
        button('Search again', null, () => load(current))));
}

byId('trace-find').addEventListener('submit', (event) => {
    event.preventDefault();
    location.hash = link('trace', '', { id: byId('trace-id').value.trim() }).hash;
});

window.addEventListener('hashchange', () => { current = null; });
