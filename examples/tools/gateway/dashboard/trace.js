// trace.js - the view of one correlation id: its events as a tree, and the state of their jobs.
import { dataText, findCorrelated, seenWith } from './events.js';
import { answering, isGuest, nameOf } from './fleet.js';
import { arrange } from './flow.js';
import { dueInMs, stateBadge } from './jobs.js';
import { MOST, scan } from './search.js';
import { byId, count, duration, make, milliseconds, plural, say, time } from './text.js';
import { button, keyed, link, note, patch, render } from './view.js';

/**
 * @typedef {import('./search.js').Job} Job
 * @typedef {import('./flow.js').Step} Step
 * @typedef {{ id: string, events: any[], jobs: Job[], warnings: string[], opened: Set<string>, at: number,
 *     isLoading: boolean, timer?: number }} Trace
 */

const REST_MS = 2000;
const REST_FACTOR = 20; // a search is repeated after this multiple of its duration
const DEPTH_MOST = 8;

/** @type {?Trace} */
let current = null;

/** @type {(trace: Trace) => Promise<void>} Jobs are read last, because they supply events that are newer. */
async function load(trace) {
    if (trace !== current || trace.isLoading)
        return;
    const began = Date.now();
    const warnings = [];
    const instead = (what, fallback) => (error) => {
        warnings.push(`${what}: ${error.message}.`);
        return fallback;
    };
    trace.isLoading = true;
    clearTimeout(trace.timer);
    const { events, warning } = await findCorrelated(trace.id, MOST).catch(instead('The history is missing', { events: [] }));
    const { jobs, more } = await scan({ correlation: trace.id, data: 'yes' }, MOST, () => trace === current)
        .catch(instead('Jobs are missing', { jobs: [] }));
    warnings.push(warning, more && `Only the first ${count(MOST)} jobs are shown.`);
    Object.assign(trace, { events, jobs, warnings: warnings.filter(Boolean), at: Date.now(), isLoading: false,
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

/** @type {(step: Step, begin: number) => Element} */
function rowOf({ event, jobs, depth, isScheduled }, begin) {
    const key = `${isScheduled} ${event.type} ${event.eventId}`;
    const after = Date.parse(event.timestamp) - begin || 0;
    const open = current.opened.has(key);
    const onclick = (click) => {
        click.preventDefault();
        current.opened[open ? 'delete' : 'add'](key);
        render();
    };
    const offset = `${after < 0 ? '−' : '+'}${(Math.abs(after) < 60000 ? milliseconds : duration)(Math.abs(after))}`;
    const head = make('p', {}, make('strong', {}, String(event.type)), ' ', make('span', {}, String(event.source ?? '')), ' ',
        make('time', { title: time(event.timestamp) }, offset));
    const data = make('details', { open }, make('summary', { onclick }, dataText(event).slice(0, 300)),
        open ? make('pre', {}, JSON.stringify(event, null, 2)) : '');
    const indents = Array.from({ length: Math.min(depth, DEPTH_MOST) }, () => make('i'));
    return keyed(key, make('li', { ariaLevel: String(depth + 1) },
        make('div', { className: 'step' }, ...indents, make('div', {}, head, data)),
        make('div', { className: 'jobs' }, ...jobs.map(jobOf))));
}

/** @type {(steps: Step[]) => string} */
function summaryOf(steps) {
    if (steps.length === 0)
        return 'No event or job was found with this correlation id.';
    const services = new Set(steps.map(({ event }) => event.source)).size;
    const jobs = current.jobs.length ? `; ${plural(current.jobs.length, 'unfinished job')}` : '';
    return `${plural(steps.length, 'event')} of ${plural(services, 'service')}, ` +
        `starting at ${time(steps[0].event.timestamp)}${jobs}.`;
}

/** @type {(parameters: Record<string, string>) => void} */
export function showTrace({ id = '' }) {
    if (id !== current?.id) {
        current = { id, events: [], jobs: [], warnings: [], opened: new Set(), at: 0, isLoading: false };
        byId('trace-id').value = id;
        if (id)
            load(current);
    }
    const { events, jobs, warnings, at } = current;
    const steps = at ? arrange([...events, ...seenWith(id)], jobs, answering().filter((one) => !isGuest(one))) : [];
    say('trace-what', at ? summaryOf(steps) : id ? 'Searching …' : 'Enter a correlation id.');
    patch('trace-events', ...steps.map((step) => rowOf(step, Date.parse(steps[0].event.timestamp))));
    patch('trace-notes', ...warnings.map((text) => note(text, 'error')), at && make('p', { className: 'remark' },
        `Result of ${time(at)}. Causes are inferred from the order in Redis and the services' subscriptions. `,
        button('Search again', null, () => load(current))));
}

byId('trace-find').addEventListener('submit', (event) => {
    event.preventDefault();
    location.hash = link('trace', '', { id: byId('trace-id').value.trim() }).hash;
});

window.addEventListener('hashchange', () => { current = null; });
