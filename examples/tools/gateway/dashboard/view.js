// view.js - what the fleet views share: in-place updates, tables, charts, and actions with their confirmation.
import { ask, Refusal } from './gateway.js';
import { byId, command, count, draw, make, say } from './text.js';

const ROWS = 50;

// ---- in-place updates ----

/** @type {(node: any) => string | undefined} */
const keyOf = (node) => node.dataset?.key;

export function keyed(key, element) {
    element.dataset.key = key;
    return element;
}

function patchNode(old, fresh) {
    if (old.nodeType !== old.ELEMENT_NODE) {
        if (old.data !== fresh.data)
            old.data = fresh.data;
        return;
    }
    old.getAttributeNames().filter((name) => !fresh.hasAttribute(name)).forEach((name) => old.removeAttribute(name));
    for (const { name, value } of fresh.attributes) {
        if (old.getAttribute(name) !== value)
            old.setAttribute(name, value);
    }
    old.onclick = fresh.onclick;
    patchChildren(old, [...fresh.childNodes]);
}

// Nodes are matched by their key, or else by their order.
function patchChildren(parent, children) {
    const old = [...parent.childNodes];
    const byKey = new Map(old.filter(keyOf).map((node) => [keyOf(node), node]));
    const others = old.filter((node) => !keyOf(node));
    const nodes = children.map((child) => {
        const match = keyOf(child) ? byKey.get(keyOf(child)) : others.shift();
        byKey.delete(keyOf(child));
        if (match?.nodeName !== child.nodeName)
            return child;
        patchNode(match, child);
        return match;
    });
    const kept = new Set(nodes);
    old.filter((node) => !kept.has(node)).forEach((node) => node.remove());
    nodes.forEach((node, i) => parent.childNodes[i] === node || parent.insertBefore(node, parent.childNodes[i] ?? null));
}

// Gives the element this content, and keeps the focus, selected text and scroll position.
export function patch(id, ...children) {
    const parent = byId(id);
    const focused = /** @type {HTMLElement} */ (document.activeElement);
    const hadFocus = parent.contains(focused);
    patchChildren(parent, [...make('div', {}, ...children.filter(Boolean)).childNodes]);
    if (hadFocus && document.activeElement !== focused)
        (focused.isConnected ? focused : parent.closest('[tabindex]'))?.focus({ preventScroll: true });
}

export const render = () => document.dispatchEvent(new Event('render'));

// "#dead?group=billing"
export function route() {
    const [name, query] = location.hash.slice(1).split('?');
    return { name, parameters: new URLSearchParams(query) };
}

// ---- parts ----

export const soft = (...children) => make('small', {}, ...children);
export const badge = (level, text) => make('span', { className: `badge ${level}` }, text);
export const note = (text, level = '') => make('p', { className: `remark ${level}` }, text);
export const sum = (items, value) => items.reduce((all, one) => all + (value(one) ?? 0), 0);
export const alarming = (number) => (number > 0 ? make('b', { className: 'error' }, count(number)) : '0');
export const link = (view, text, query = {}) =>
    make('a', { href: `#${view}?${new URLSearchParams(query)}`.replace(/\?$/, '') }, text);

// The key keeps the focus from passing to a button with another meaning. The second click of a double click is ignored,
// because the next row may have moved under the pointer.
export function button(text, label, run, className = '') {
    const onclick = (event) => event.detail > 1 || run();
    return keyed(text, make('button', { type: 'button', ariaLabel: label, onclick, className }, text));
}

export function groupBy(items, key) {
    const groups = new Map();
    for (const item of items) {
        if (!groups.has(key(item)))
            groups.set(key(item), []);
        groups.get(key(item)).push(item);
    }
    return groups;
}

// "a, b, c and 5 more"
export function some(names, most = 3) {
    return names.slice(0, most).join(', ') + (names.length > most ? ` and ${count(names.length - most)} more` : '');
}

/** @type {(advice: string, words: string[]) => Element} `words` are the arguments of an evbus command, if any. */
export const remedyLine = (advice, words) =>
    make('small', { className: 'remedy' }, ` ${advice} `, words.length ? make('code', {}, command(...words)) : '');

export const facts = (pairs) => make('dl', { className: 'facts' }, ...pairs.filter(([, value]) => value)
    .map(([name, value]) => make('div', {}, make('dt', {}, name), make('dd', {}, value))));

// `points` are [time, value], oldest first. The value axis begins at 0; null leaves a gap.
export function sparkline(points) {
    const end = points.at(-1)?.[0];
    const span = Math.max(20000, end - points[0]?.[0]);
    const top = 1.2 * Math.max(10, ...points.map(([, value]) => value));
    const d = points.map(([at, value], i) => (value === null ? '' : `${(points[i - 1]?.[1] ?? null) === null ? 'M' : 'L'}` +
        `${(100 - (100 * (end - at)) / span).toFixed(1)} ${(19 - (18 * value) / top).toFixed(1)}`)).join('');
    const graph = draw('svg', { class: 'spark', viewBox: '0 0 100 20', preserveAspectRatio: 'none', 'aria-hidden': true });
    graph.append(draw('path', { d }));
    return graph;
}

export const trend = (value, points) => make('span', { className: 'trend' },
    points.some(([, each]) => each > 0) ? sparkline(points) : make('span'), typeof value === 'number' ? count(value) : value);

// ---- tables ----

const shown = new Map(); // rows, by table
const opened = new Set();
/** @type {Map<string, { title: string, sign: number }>} */
const orders = new Map(); // the sorted column, by table
const collator = new Intl.Collator('en', { numeric: true });

/**
 * A column sorts by `order`, or else by its text.
 * @typedef {[title: string, value: (item: any) => any, className?: string, order?: (item: any) => any]} Column
 */

/** @type {(title: string, value: (item: any) => number, show?: (value: number, item: any) => any) => Column} */
export const numeric = (title, value, show = count) =>
    [title, (item) => (Number.isFinite(value(item)) ? show(value(item), item) : '–'), 'number', value];

const LEVELS = ['bad', 'unknown', 'warn'];

/** @type {(badges: Element[]) => number} 0 if no badge reports trouble; higher is worse. */
const severity = (badges) =>
    LEVELS.reduce((all, level) => 100 * all + badges.filter((one) => one.matches(`.${level}`)).length, 0);

/** @type {(badgesOf: (item: any) => Element[]) => Column} The default order of a table with this column is worst first. */
export const stateColumn = (badgesOf) => ['State', badgesOf, 'wide bare state', (item) => severity(badgesOf(item))];

/** @type {(items: any[], column: Column, sign: number) => any[]} Unknown values come last. */
function sortBy(items, [, value, , order], sign) {
    const text = (item) => [value(item)].flat().filter(Boolean).map((part) => part.textContent ?? part).join(' ');
    const isUnknown = (key) => Number(typeof key !== 'string' && !Number.isFinite(key));
    const compare = (a, b) => (typeof a === 'string' ? collator.compare(a, b) : a - b);
    return items.map((item) => [(order ?? text)(item), item])
        .sort(([a], [b]) => isUnknown(a) - isUnknown(b) || sign * compare(a, b)).map(([, item]) => item);
}

/** @type {(items: any[], name: string, columns: Column[]) => any[]} */
function sorted(items, name, columns) {
    const state = columns.find(([, , className]) => className?.includes('state'));
    const chosen = columns.find(([title]) => title === orders.get(name)?.title);
    const initial = state ? sortBy(items, state, -1) : items;
    return chosen ? sortBy(initial, chosen, orders.get(name).sign) : initial;
}

/** @type {(name: string, column: Column) => Element} Clicks sort, reverse, and restore the default order. */
function headOf(name, [title, , className = '', order]) {
    const first = order ? -1 : 1;
    const sign = orders.get(name)?.title === title ? orders.get(name).sign : 0;
    const onclick = () => {
        if (sign === -first)
            orders.delete(name);
        else
            orders.set(name, { title, sign: sign ? -first : first });
        render();
    };
    const ariaSort = { 1: 'ascending', [-1]: 'descending' }[sign] ?? null;
    return make('th', { scope: 'col', className, ariaSort },
        className === 'actions' ? title : make('button', { type: 'button', className: 'sort', onclick }, title));
}

/** A gateway without tokens refuses all actions, so tables omit that column. */
export const permissions = { isReadOnly: false };

export const isOpen = (name, key) => opened.has(`${name} ${key}`);

/** @type {(name: string, from: string, to: string) => void} An expanded item has a new key. */
export function moveOpen(name, from, to) {
    opened.delete(`${name} ${from}`);
    opened.add(`${name} ${to}`);
}

function toggle(name, key) {
    if (!opened.delete(`${name} ${key}`))
        opened.add(`${name} ${key}`);
    render();
}

function rowsOf(item, { name, columns, key, details = null, remark = null }) {
    const id = key(item);
    const isExpanded = isOpen(name, id);
    const cells = columns.map(([title, value, className = ''], i) => {
        let content = [value(item)].flat().filter(Boolean);
        if (i === 0 && details) {
            content = [make('button', { type: 'button', className: 'expand', ariaExpanded: String(isExpanded),
                onclick: () => toggle(name, id) }, content[0]), ...content.slice(1)];
        }
        const cell = make(i ? 'td' : 'th', i ? { className } : { scope: 'row' }, ...content);
        cell.dataset.label = title;
        return cell;
    });
    const row = keyed(`row ${id}`, make('tr', {}, ...cells));
    const below = [remark?.(item), ...(isExpanded ? details(item) : [])].filter(Boolean);
    return below.length === 0 ? [row] : [row, keyed(`details ${id}`, make('tr', { className: 'details' },
        make('td', { colSpan: columns.length }, ...below)))];
}

/**
 * @param {any[]} all
 * @param {{ name: string, columns: Column[], key: (item: any) => string, details?: (item: any) => any[],
 *     remark?: (item: any) => any, rows?: number }} options A remark is shown below its row, without expanding it.
 */
export function table(all, options) {
    const { name, key, rows = ROWS } = options;
    const columns = options.columns.filter(([, , className]) => className !== 'actions' || !permissions.isReadOnly);
    const items = sorted(all, name, columns);
    const most = shown.get(name) ?? rows;
    const visible = items.filter((item, i) => i < most || isOpen(name, key(item)));
    const more = () => {
        shown.set(name, most + 4 * ROWS);
        render();
    };
    const head = columns.map((column) => headOf(name, column));
    return items.length > 0 && keyed(name, make('div', {},
        make('table', { className: 'list' }, make('thead', {}, make('tr', {}, ...head)),
            make('tbody', {}, ...visible.flatMap((item) => rowsOf(item, { ...options, columns })))),
        items.length <= most ? '' : make('p', { className: 'remark' },
            `Showing ${count(visible.length)} of ${count(items.length)}. `, button('Show more', null, more))));
}

/** @type {(id: string) => string[]} */
export const wordsOf = (id) => byId(id).value.toLowerCase().split(/\s+/).filter(Boolean);

/** @type {(text: string, words: string[]) => boolean} */
export const hasWords = (text, words) => words.every((word) => text.toLowerCase().includes(word));

// The link of a finding names its subjects by their keys. Text in the filter searches all items again.
export function matching(items, id, text, key = null) {
    const words = wordsOf(id);
    const only = new Set(key && words.length === 0 ? route().parameters.getAll('only') : []);
    return items.filter((item) => (only.size ? only.has(key(item)) : hasWords(text(item), words)));
}

/** @type {(id: string, what: string) => Element | false} The remark above a list that a finding has narrowed. */
export const narrowed = (id, what) => route().parameters.has('only') && wordsOf(id).length === 0 &&
    make('p', { className: 'remark' }, 'Only the subjects of one finding are shown. ', link(route().name, `Show all ${what}`));

// ---- actions ----

// Resolves to whether the operator agreed.
export function confirm(title, detail, verb) {
    const dialog = byId('confirm');
    if (dialog.open) // one answer must not confirm two actions
        return Promise.resolve(false);
    say('confirm-title', title);
    say('confirm-detail', detail);
    say('confirm-yes', verb);
    dialog.returnValue = '';
    dialog.onclick = (event) => event.detail <= 1; // a double click that opened the dialog does not answer it
    dialog.showModal();
    return new Promise((resolve) =>
        dialog.addEventListener('close', () => resolve(dialog.returnValue === 'yes'), { once: true }));
}

export const post = (path, body, options = {}) => ask(`fleet/${path}`, { ...options, method: 'POST', body: JSON.stringify(body) });

export function report(text, isBad = false) {
    byId('outcome').className = isBad ? 'note bad' : 'note';
    byId('outcome').hidden = !text;
    say('outcome-text', text);
}

// `action` resolves to the text of its outcome, or to nothing if it was cancelled.
export async function act(action) {
    try {
        report(await action() ?? '');
    } catch (error) {
        const isCertain = error instanceof Refusal && error.status !== 504;
        report(isCertain ? `Failed: ${error.message}` : `No response; the action may have taken effect: ${error.message}`,
            true);
    }
    document.dispatchEvent(new Event('acted'));
}
