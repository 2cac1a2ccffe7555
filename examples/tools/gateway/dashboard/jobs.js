// jobs.js - the jobs of one state, or with one id. The views Jobs, Dead letters and Scheduled differ only in the state.
import { showDeadGroups, showReasons } from './dead.js';
import { allServices, fleet, groupText, nameOf, placeholder } from './fleet.js';
import { exact } from './gateway.js';
import { MOST, reload, scan, searchFor } from './search.js';
import { byId, command, count, duration, make, publicationText, publishedAt, say, shorten, time } from './text.js';
import { act, badge, button, confirm, facts, isOpen, link, moveOpen, note, numeric, patch, post, render, route, soft, sum,
    table, wordsOf } from './view.js';

/**
 * @typedef {import('./search.js').Job} Job
 * @typedef {import('./search.js').Search} Search
 * @typedef {import('./view.js').Column} Column
 */

const MINUTE_MS = 60000;
const STALE_MS = 30000; // a list that is reloaded less often shows its time

// `figure` counts a group's jobs. `run` and `remove` are the label of the action and its past tense.
const states = {
    waiting: { name: 'Waiting', title: 'Waiting jobs', empty: 'No waiting jobs', view: 'jobs',
        figure: (one) => Math.max(0, one.waiting - one.retrying), columns: ['age', 'attempts'], remove: ['Remove', 'Removed'] },
    in_flight: { name: 'In flight', title: 'Jobs in flight', empty: 'No jobs in flight', view: 'jobs',
        figure: (one) => one.in_hand, columns: ['age', 'attempts'], remove: ['Remove', 'Removed'] },
    retrying: { name: 'Awaiting retry', title: 'Jobs awaiting a retry', empty: 'No jobs awaiting a retry', view: 'jobs',
        figure: (one) => one.retrying, level: 'warn', columns: ['age', 'attempts', 'next'],
        run: ['Run now', 'Queued'], remove: ['Remove', 'Removed'] },
    dead: { name: 'Dead', empty: 'No dead letters', view: 'dead', figure: (one) => one.dead, level: 'bad',
        columns: ['age', 'attempts'], run: ['Retry', 'Retried'], remove: ['Drop', 'Dropped'] },
    scheduled: { name: 'Scheduled', empty: 'No scheduled events', view: 'scheduled', columns: ['dueAt', 'dueIn'],
        run: ['Run now', 'Published'], remove: ['Cancel', 'Cancelled'] },
};

// ---- actions ----

/** @type {(job: Job) => string} */
const jobText = ({ type, id, group }) => `${type} ${id}${group ? ` of group ${group}` : ''}`;

/** @type {(job: Job, verb: 'run' | 'remove') => Promise<boolean> | boolean} */
function agrees(job, verb) {
    const event = `The event ${jobText(job)}`;
    if (job.state === 'scheduled') {
        const due = `${event}, due at ${time(job.next_at_ms)},`;
        return verb === 'run' ? confirm('Publish this scheduled event now?', `${due} is published immediately.`, 'Publish now')
            : confirm('Cancel this scheduled event?', `${due} is permanently removed and will not be published.`,
                'Cancel the event');
    }
    const [label] = states[job.state].remove;
    return verb === 'run' || confirm(`${label} this ${job.state === 'dead' ? 'dead letter' : 'job'}?`,
        `${event} is permanently discarded.${job.reason ? ` It failed with: ${shorten(job.reason)}` : ''}`, label);
}

/** @type {(job: Job, verb: 'run' | 'remove') => Promise<string | undefined>} */
async function change(job, verb) {
    if (!await agrees(job, verb))
        return undefined;
    const answer = await post(`jobs/${verb}`, { ref: job.ref });
    return answer.count ? `${states[job.state][verb][1]} ${jobText(job)}.` : 'Nothing was changed: that job has left this state.';
}

/** @type {(job: Job) => Element[]} A job cannot be removed while its holder is connected. */
function actionsOf(job) {
    const action = (verb, className = '') => {
        const label = states[job.state][verb]?.[0];
        return label && button(label, `${label} ${jobText(job)}`, () => act(() => change(job, verb)), className);
    };
    const isRunning = allServices().some(({ node }) => node === job.holder);
    return isRunning || job.hasLeft ? [] : [action('run'), action('remove', 'danger')];
}

// ---- the details of a job ----

/** @type {Map<string, { element: Element, failedAt?: number }>} By reference, so that a refresh does not load them again. */
const envelopes = new Map();
window.addEventListener('hashchange', () => envelopes.clear());

/** @type {(job: Job) => Promise<Element>} */
async function loadEnvelope({ state, id, ref, type, group, group_type: groupType }) {
    // Several jobs can have one id. The reference of a dead one has the id of its own letter.
    const letter = /^\S+ letter='?([^' ]+)/.exec(ref)?.[1];
    const { jobs } = await scan({ state, type: !groupType || groupType === type ? type : undefined, group, id: letter ?? id,
        data: 'yes' }, MOST, (page) => !page.jobs.some((job) => job.ref === ref));
    const found = jobs.find((job) => job.ref === ref);
    if (!found)
        throw new Error('the job has moved or finished');
    if (!found.envelope)
        return note('The event is too large to show.');
    const { data, ...others } = JSON.parse(found.envelope, exact);
    const stored = facts([['Publisher', others.attrs?.['dead.source'] ?? others.source],
        ['Failed at', state === 'dead' && time(others.timestamp)]]);
    return make('div', {}, stored, make('pre', { tabIndex: 0 }, JSON.stringify({ data, ...others }, null, 2)));
}

/** @type {(job: Job) => Node} */
function envelopeOf(job) {
    const known = envelopes.get(job.ref);
    if (!known || known.failedAt < job.loadedAt) {
        envelopes.set(job.ref, { element: known?.element ?? note('Loading …') });
        loadEnvelope(job).then((element) => ({ element }),
            (error) => ({ element: note(`Not available: ${error.message}`, 'error'), failedAt: Date.now() })).then((result) => {
            envelopes.set(job.ref, result);
            render();
        });
    }
    return envelopes.get(job.ref).element.cloneNode(true);
}

/** @type {(job: Job) => [string, string | false][]} */
function timesOf(job) {
    if (job.state === 'scheduled' || !job.time)
        return [];
    const { at, dueAt } = publishedAt(job.time, job.loadedAt - job.age_ms);
    return [['Published at', time(at)], ['Was due at', dueAt && time(dueAt)]];
}

/** @type {(search: Search) => Element} A list that is cut off cannot show that a job has left. */
function departureOf({ query, data, limit }) {
    const others = query.id ? 'finished or been removed' : 'moved to another state, finished or been removed';
    return note(`This job has left the queue: it has ${others}.` +
        `${data.more ? ` Or it is no longer among the first ${count(limit)}.` : ''} Its row stays until you collapse it.`);
}

/** @type {(job: Job, search: Search) => any[]} */
const detailsOf = (job, search) => [
    job.hasLeft && departureOf(search),
    facts([['Group', job.group && `${job.group} (${job.group_type})`],
        ['Correlation id', job.correlation && link('trace', job.correlation, { id: job.correlation })],
        ...timesOf(job), ['Last failure', job.reason]]),
    job.id && envelopeOf(job),
];

// ---- the table ----

/** @type {(job: Job) => number} Negative if the job is overdue. */
export const dueInMs = (job) =>
    (job.hasLeft ? NaN : (job.next_in_ms > 0 ? job.next_in_ms + job.loadedAt : job.next_at_ms ?? NaN) - Date.now());

/** @type {(ms: number) => string} */
const dueText = (ms) => (ms < -1000 ? `${duration(-ms)} overdue` : duration(ms));

/** @type {(job: Job) => Element} */
export const stateBadge = (job) =>
    (job.hasLeft ? badge('', 'Left the queue') : badge(states[job.state].level ?? '', states[job.state].name));

/** @type {Record<string, Column>} */
const columns = {
    job: ['Job', (job) => [job.type, job.hasLeft ? stateBadge(job) : job.blocked && badge('', 'Behind its key'),
        soft(job.id ? link('jobs', job.id, { id: job.id }) : 'The event cannot be decoded.')]],
    type: ['Type', (job) => job.type],
    group: ['Group', (job) => job.group, 'name'],
    state: ['State', stateBadge, 'wide bare'],
    holder: ['Holder', (job) => job.holder && nameOf(job.holder), 'wide'],
    reason: ['Last failure', (job) => shorten(job.reason ?? ''), 'wide reason'],
    age: numeric('Age', (job) => (job.hasLeft ? NaN : job.age_ms ?? NaN) + Date.now() - job.loadedAt, duration),
    attempts: numeric('Attempts', (job) => job.attempts),
    next: numeric('Next attempt in', dueInMs, dueText),
    dueAt: numeric('Due at', (job) => job.next_at_ms, time),
    dueIn: numeric('Due in', dueInMs, dueText),
    actions: ['Actions', actionsOf, 'actions'],
};

/** @type {(search: Search) => Element} */
function progressOf({ progress: { scanned, total } }) {
    const bar = make('progress', { ariaLabel: 'Search progress', ...(total && { max: total, value: Math.min(scanned, total) }) });
    return make('p', { className: 'remark' }, bar,
        ` Searching … ${count(scanned)}${total > scanned ? ` of about ${count(total)}` : ''} entries examined.`);
}

/** @type {(search: Search) => any[]} */
function remarksOf({ data, limit, at, restMs, isPaused }) {
    return [
        data?.more && make('p', { className: 'remark' }, `The first ${count(limit)} are listed and can be sorted. `,
            'The filter searches all. ', limit < MOST ? button(`List ${count(MOST)}`, null, () => reload(MOST)) : ''),
        data && restMs > STALE_MS &&
            make('p', { className: 'remark' }, `Result of ${time(at)}. `, button('Search again', null, () => reload())),
        isPaused && note(`Paused until you leave the list: it shows the jobs of ${time(at)}.`, 'paused'),
    ];
}

/** @type {(search: Search, name: string) => Job[]} The jobs that were found, and the expanded ones that have left. */
function rowsOf(search, name) {
    if (!search.data)
        return [];
    const before = search.rows ?? [];
    const rows = [...search.data.jobs];
    before.forEach((job, i) => {
        if (!isOpen(name, job.ref) || rows.some(({ ref }) => ref === job.ref))
            return;
        const isNew = (one) => !before.some(({ ref }) => ref === one.ref);
        const moved = search.query.id &&
            rows.find((one) => (one.group === job.group || job.state === 'scheduled') && (isNew(one) || one.time === job.time));
        if (moved)
            moveOpen(name, job.ref, moved.ref);
        else
            rows.splice(i, 0, { ...job, hasLeft: true });
    });
    search.rows = rows;
    return rows;
}

/** @type {(view: string, search: Search, first: string[], last: string[], empty: string) => void} */
function showList(view, search, first, last, empty) {
    const name = search.query.state ?? 'found';
    const jobs = rowsOf(search, name);
    const optional = ['group', 'holder', 'reason'].filter((column) => jobs.some((job) => job[column]));
    patch(`${view}-list`, search.progress ? progressOf(search) : placeholder(search, search.data?.jobs.length, empty),
        table(jobs, { name, key: (job) => job.ref, details: (job) => detailsOf(job, search), rows: MOST,
            columns: [...first, ...optional, ...last, 'actions'].map((column) => columns[column]) }),
        ...remarksOf(search));
}

// ---- the views ----

/** @type {(state: string, selected: object, text?: string) => HTMLAnchorElement} */
export const stateLink = (state, selected, text = states[state].name) =>
    link(states[state].view, text, { ...(states[state].view === 'jobs' && { state }), ...(states[state].figure && selected) });

/** @type {(state: ?string, selected: ?{ type: string, group: string }) => void} */
function showBar(state, selected) {
    const all = fleet.groups.data ?? [];
    const groups = selected ? all.filter((one) => groupText(one) === groupText(selected)) : all;
    const valueOf = ({ type, group }) => String(new URLSearchParams({ type, group }));
    patch('jobs-states', ...Object.entries(states).map(([name, { figure, level = '' }]) => {
        const tab = Object.assign(stateLink(name, selected), { ariaCurrent: name === state ? 'true' : null });
        const number = figure && sum(groups, figure);
        tab.append(' ', badge(level, number ? count(number) : ''));
        return tab;
    }));
    const choices = selected && groups.length === 0 ? [...all, selected] : all;
    patch('jobs-group', make('option', { value: '' }, 'All groups'),
        ...choices.map((one) => make('option', { value: valueOf(one) }, `${one.group} (${one.type})`)));
    const select = byId('jobs-group');
    const value = selected ? valueOf(selected) : '';
    if (select.value !== value)
        select.value = value;
    select.hidden = !states[state]?.figure;
}

// Rows must not move under the pointer or the focus.
/** @type {(view: string) => boolean} */
function isHeld(view) {
    const hover = matchMedia('(hover: hover)').matches ? 'tbody:hover, ' : '';
    return Boolean(byId(`${view}-list`).querySelector(`${hover}tbody :focus-visible`));
}

/** @type {(state: string, parameters: Record<string, string>) => Search} */
function showState(state, { type, group }) {
    const { view, empty, figure } = states[state];
    const selected = figure && type && group ? { type, group } : null;
    const words = wordsOf(`${view}-filter`);
    const dueInMs = state === 'scheduled' ? MINUTE_MS * Number(byId('scheduled-due').value) : 0;
    const search = searchFor({ state, ...selected, words, dueInMs }, () => isHeld(view));
    if (state === 'scheduled') // each partition has its own order
        search.data?.jobs.sort((a, b) => a.next_at_ms - b.next_at_ms);
    showBar(state, selected);
    showList(view, search, ['job'], states[state].columns, `${empty}${words.length || dueInMs ? ' match' : ''}.`);
    return search;
}

/** @type {(id: string, history: any[] | Error | undefined) => string} */
function absenceText(id, history = []) {
    if (history instanceof Error)
        return `No job has this id. The search of the history is incomplete: ${history.message}.`;
    const caveat = `A durable subscription or leader may still hold it: "${command('jobs', '--id', id)}" checks their checkpoints.`;
    if (history.length === 0)
        return `No job and no event in the history has this id. ${caveat}`;
    const { type, time: timestamp, position } = history[0];
    return `This event is in no group's queue. The history shows that ${type} was published at ${
        publicationText({ timestamp, position })}. ${caveat}`;
}

/** @type {(id: string) => void} The rows follow the job even under the pointer. */
function showId(id) {
    const search = searchFor({ id }, () => false);
    showBar(null, null);
    showList('jobs', search, ['type', 'state'], ['age', 'attempts', 'next'], absenceText(id, search.data?.history));
}

/** @type {(parameters: Record<string, string>) => void} */
export function showJobs(parameters) {
    const state = states[parameters.state]?.view === 'jobs' ? parameters.state : 'waiting';
    say('jobs-title', parameters.id ? `Job ${parameters.id}` : states[state].title);
    byId('jobs-filter').hidden = Boolean(parameters.id);
    if (parameters.id)
        showId(parameters.id);
    else
        showState(state, parameters);
}

/** @type {(parameters: Record<string, string>) => void} */
export function showDead(parameters) {
    const { query, data } = showState('dead', parameters);
    showDeadGroups(query.group && query);
    showReasons(data?.jobs ?? []);
}

export const showScheduled = () => showState('scheduled', {});

byId('jobs-find').addEventListener('submit', (event) => {
    const hash = `#jobs?${new URLSearchParams({ id: byId('jobs-id').value.trim() })}`;
    event.preventDefault();
    if (hash === location.hash)
        reload();
    location.hash = hash;
});

// This runs before the view is redrawn for the same event.
byId('jobs-group').addEventListener('input', ({ target }) => {
    const { name, parameters } = route();
    const selected = Object.fromEntries(new URLSearchParams(target.value));
    location.hash = link(name, '', { ...(parameters.has('state') && { state: parameters.get('state') }), ...selected }).hash;
});
