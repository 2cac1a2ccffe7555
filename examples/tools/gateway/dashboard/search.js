// search.js - loads the jobs that a view lists, page by page, and reloads them while the view is shown.
import { ask, UNLIMITED } from './gateway.js';
import { hasWords, render } from './view.js';

const REST_MS = 2000; // before a search is repeated, for each page that it has read
const HISTORY_PAGES = 5; // what a search of the history counts as
const TYPING_MS = 300;
export const FIRST = 100;
export const MOST = 1000; // the gateway's limit for a page

/**
 * @typedef {{ id: string, type: string, state: string, group: ?string, group_type: ?string, time: ?string,
 *     age_ms: ?number, attempts: number, holder: ?string, reason: ?string, next_at_ms: ?number, next_in_ms: ?number,
 *     blocked: boolean, ref: string, correlation?: ?string, envelope?: string, loadedAt: number,
 *     hasLeft?: boolean }} Job
 * @typedef {{ state?: string, type?: string, group?: string, id?: string, words?: string[], dueInMs?: number,
 *     correlation?: string, data?: 'yes' }} Query
 * @typedef {{ jobs: Job[], more: boolean, pages: number, history?: any[] | Error }} Result
 * @typedef {{ query: Query, limit: number, data: ?Result, error: string, progress: ?{ scanned: number, total: ?number },
 *     at: number, restMs: number, run: number, isDue: boolean, isPaused?: boolean, rows?: Job[] }} Search
 */

/** @type {?Search} */
let current = null;

/** @type {(path: string, parameters: Record<string, any>) => Promise<any>} */
export const get = (path, parameters) =>
    ask(`fleet/${path}?${new URLSearchParams(Object.entries(parameters).filter(([, value]) => value))}`,
        path === 'jobs' ? {} : UNLIMITED);

/** @type {(job: Job, query: Query) => boolean} The gateway does not check these conditions. */
function isWanted(job, { type, group, words = [], dueInMs }) {
    return (!group || !type || job.group_type === type) && (!dueInMs || job.next_in_ms <= dueInMs) &&
        hasWords([job.id, job.type, job.group, job.reason, job.holder].join(' '), words);
}

/** @type {(query: Query, limit: number, onPage: (page: any) => boolean) => Promise<Result>} `onPage` can stop the scan. */
export async function scan(query, limit, onPage) {
    const { state, type, group, id, correlation, data, words, dueInMs } = query;
    const size = words?.length || dueInMs ? MOST : Math.min(MOST, limit + 1);
    const jobs = new Map();
    let page;
    let pages = 0;
    do {
        pages++;
        page = await get('jobs', { state, type, group, id, correlation, data, limit: size, cursor: page?.cursor });
        page.jobs.filter((job) => isWanted(job, query)).forEach((job) => jobs.set(job.ref, { ...job, loadedAt: Date.now() }));
    } while (page.cursor && jobs.size <= limit && onPage(page));
    return { jobs: [...jobs.values()].slice(0, limit), more: jobs.size > limit, pages };
}

/** @type {(search: Search, onPage: (page: any) => boolean) => Promise<Result>} */
async function find({ query, limit, data }, onPage) {
    const result = await scan(query, limit, onPage);
    if (result.jobs.length > 0 || !onPage(null))
        return result;
    if (query.state === 'dead' && query.words.length === 1) { // the id of the letter, which rows do not contain
        const letters = await scan({ ...query, id: query.words[0], words: [] }, limit, onPage);
        return { ...letters, pages: result.pages + letters.pages };
    }
    if (query.id) {
        const isKnown = Array.isArray(data?.history) && data.history.length > 0;
        result.history = isKnown ? data.history
            : await get('jobs/history', { id: query.id }).then(
                ({ events, warning }) => (warning && events.length === 0 ? new Error(warning) : events), (error) => error);
        result.pages += isKnown ? 0 : HISTORY_PAGES;
    }
    return result;
}

/** @type {(search: Search, isHeld?: () => boolean) => Promise<void>} A later call supersedes an earlier one. */
async function load(search, isHeld = null) {
    const run = ++search.run;
    const isCurrent = () => search === current && run === search.run;
    search.isDue = false;
    const result = await find(search, (page) => {
        if (page && !isHeld && isCurrent()) {
            search.progress = { scanned: page.scanned, total: page.total ?? search.progress?.total };
            render();
        }
        return isCurrent();
    }).catch((error) => error);
    if (!isCurrent())
        return;
    const isError = result instanceof Error;
    const restMs = REST_MS * (isError ? 1 : result.pages);
    search.progress = null;
    setTimeout(() => { search.isDue ||= isCurrent(); }, restMs);
    if (!isHeld?.())
        Object.assign(search, { data: isError ? null : result, error: isError ? result.message : '', at: Date.now(), restMs });
    render();
}

/** @type {(query: Query, isHeld: () => boolean) => Search} Starts or continues a search. Held rows are not replaced. */
export function searchFor(query, isHeld) {
    if (JSON.stringify(query) !== JSON.stringify(current?.query)) {
        const search = { query, limit: FIRST, data: null, error: '', progress: null, at: 0, restMs: 0, run: 0, isDue: false };
        current = search;
        setTimeout(() => search === current && load(search), query.words?.length ? TYPING_MS : 0);
    } else if (current.isDue && !isHeld()) {
        load(current, isHeld);
    }
    current.isPaused = current.isDue;
    return current;
}

/** @type {(limit?: number) => void} */
export function reload(limit = current?.limit) {
    if (current)
        load(Object.assign(current, { limit }));
}

document.addEventListener('acted', () => reload());

// A list that was left may be hours old.
window.addEventListener('hashchange', () => { current = null; });
