// text.js - numbers with their units, times, and elements. All text goes in as text, never as markup.

const grouped = new Intl.NumberFormat('en');
const clock = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit', hourCycle: 'h23' });
const calendar = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' });
const fullCalendar = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short', year: 'numeric' });

/** @type {(id: string) => any} The kind of element depends on the id. */
export const byId = (id) => document.getElementById(id);

// Text must not reorder the text around it: directional controls are escaped, and right-to-left runs are isolated.
const CONTROLS = /[\u202a-\u202e\u2066-\u2069]/g;
const RTL = '[\\u0590-\\u08ff\\u200f\\ufb1d-\\ufdff\\ufe70-\\ufefc\\u{10800}-\\u{10fff}\\u{1e800}-\\u{1efff}]';
const RTL_RUN = new RegExp(`(${RTL}(?:[^\\p{L}()"\\n]*${RTL})*)`, 'u');

/** @type {(text: string) => string} */
const escaped = (text) => text.replace(CONTROLS, (control) => `\\u${control.charCodeAt(0).toString(16)}`);

/** @type {(text: string) => (string | Node)[]} */
const isolated = (text) => escaped(text).split(RTL_RUN)
    .map((part, i) => (i % 2 ? Object.assign(document.createElement('bdi'), { textContent: part }) : part)).filter(Boolean);

// Children are elements or text.
export function make(name, properties, ...children) {
    const element = Object.assign(document.createElement(name), properties);
    children.flatMap((child) => (typeof child === 'string' ? isolated(child) : child)).forEach((one) => element.append(one));
    return element;
}

export function draw(name, attributes) {
    const shape = document.createElementNS('http://www.w3.org/2000/svg', name);
    for (const [key, value] of Object.entries(attributes))
        shape.setAttribute(key, value);
    return shape;
}

export function say(id, text) {
    const element = byId(id);
    if (element.textContent !== escaped(text))
        element.replaceChildren(...isolated(text));
}

export const count = (number) => grouped.format(number);

export function plural(number, one, many = `${one}s`) {
    return `${count(number)} ${number === 1 ? one : many}`;
}

/** @type {(text: string) => string} */
export const shorten = (text) => (text.length > 160 ? `${text.slice(0, 160)} …` : text);

/** @type {(word: string) => string} */
const shellWord = (word) => (/^[\w.:-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** @type {(...words: string[]) => string} A command of the tool, quoted for a shell. */
export const command = (...words) => `evbus ${words.map(shellWord).join(' ')}`;

export const perSecond = (value) => `${count(value < 10 ? Number(value.toFixed(1)) : Math.round(value))} / s`;

export function size(bytes) {
    if (bytes < 1024)
        return `${bytes} bytes`;
    const isLarge = bytes >= 1024 * 1024;
    const value = bytes / (isLarge ? 1024 * 1024 : 1024);
    return `${value.toFixed(value < 10 ? 1 : 0)} ${isLarge ? 'MiB' : 'KiB'}`;
}

// The two largest units: "4 min 12 s".
export function duration(ms) {
    const seconds = Math.max(0, Math.round(ms / 1000));
    const [minutes, hours, days] = [60, 3600, 86400].map((unit) => Math.floor(seconds / unit));
    if (days)
        return `${days} d ${hours % 24} h`;
    if (hours)
        return `${hours} h ${minutes % 60} min`;
    return minutes ? `${minutes} min ${seconds % 60} s` : `${seconds} s`;
}

export function milliseconds(ms) {
    return ms >= 10000 ? duration(ms) : `${ms < 10 ? Number(ms.toFixed(1)) : count(Math.round(ms))} ms`;
}

const units = { ms: 1, s: 1000, m: 60000, h: 3600000, d: 86400000 };

// Of a setting: "90s".
export function settingMs(text) {
    const [, number, unit] = /^(\d+)([a-z]*)$/.exec(text) ?? [];
    return Number(number) * (units[unit] ?? 1);
}

// Of this browser's clock and time zone; with the day if it is not today, and the year if it is another.
export function time(moment) {
    const date = new Date(moment);
    if (Number.isNaN(date.getTime()))
        return String(moment);
    const text = clock.format(date);
    if (date.toDateString() === new Date().toDateString())
        return text;
    return `${(date.getFullYear() === new Date().getFullYear() ? calendar : fullCalendar).format(date)} ${text}`;
}

const SKEW_MS = 5000; // between the clocks of a publisher and Redis

/**
 * A scheduled event's timestamp is its due time, even if it was published early.
 * @type {(timestamp: string, storedAt: number) => { at: number, dueAt?: number }}
 */
export function publishedAt(timestamp, storedAt) {
    const stamp = Date.parse(timestamp);
    return stamp > storedAt + SKEW_MS ? { at: storedAt, dueAt: stamp } : { at: stamp };
}

/** @typedef {{ timestamp: string, position?: string }} Dated */

/** @typedef {{ arrivedAt?: number, foundAt?: number }} Bounds For events without a position; by the gateway's clock. */

/**
 * A position begins with the time at which Redis stored the event. `at` is missing if nothing dates an early event.
 * @type {(event: Dated, bounds?: Bounds) => { at?: number, dueAt?: number }}
 */
export function publicationOf({ timestamp, position }, { arrivedAt, foundAt } = {}) {
    if (position || arrivedAt)
        return publishedAt(timestamp, position ? parseInt(position) : arrivedAt);
    const { at, dueAt } = publishedAt(timestamp, foundAt);
    return dueAt ? { dueAt } : { at };
}

/** @type {(event: Dated, bounds?: Bounds) => string} */
export function publicationText(event, bounds) {
    const { at, dueAt } = publicationOf(event, bounds);
    return dueAt ? `${at ? time(at) : 'early'} (was due at ${time(dueAt)})` : time(event.timestamp);
}

// Moments that hardly differ are the same one: the answer took its time.
const moments = {};
export function steady(name, moment) {
    if (!(Math.abs(moments[name] - moment) < 2000))
        moments[name] = moment;
    return time(moments[name]);
}

// What time() has written, for the gateway; other text as it is. A moment that has not come yet was a day or year ago.
export function readTime(text) {
    const [, day, year, hour] = /^(?:(\d\d? [a-z]{3})[a-z]* (?:(\d{4}) )?)?(\d\d?:\d\d(?::\d\d)?)$/i.exec(text) ?? [];
    const now = new Date();
    const date = new Date(`${day ? `${day} ${year ?? now.getFullYear()}` : now.toDateString()} ${hour}`);
    if (Number.isNaN(date.getTime()))
        return text;
    if (date > now && day && !year)
        date.setFullYear(date.getFullYear() - 1);
    else if (date > now && !day)
        date.setDate(date.getDate() - 1);
    return date.toISOString();
}
