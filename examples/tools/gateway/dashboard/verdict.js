// verdict.js - the state of the whole fleet in one line, and the findings behind it. It is "healthy" only if
// everything could be checked.
import {
    allServices,
    answering,
    durableKey,
    fleet,
    groupText,
    haveAllAnswered,
    holderOf,
    isDegraded,
    isGuest,
    isIn,
    isUnserved,
    LAG_MS,
    lastFailureText,
    membersOf,
    nameOf,
    pointsOf,
    STATES
} from './fleet.js';
import { gatewayMode } from './status.js';
import { byId, count, duration, make, plural, size } from './text.js';
import { badge, groupBy, keyed, link, patch, remedyLine, some, sum } from './view.js';

const FULL = 0.8; // of a limit
const GROWTH = 100; // events
const LAGGING = 1000; // events, as for a service's state

export function isOutboxFull({ outbox }) {
    return ['events', 'bytes'].some((unit) => outbox[unit] > 0 && outbox[unit] >= FULL * outbox[`max_${unit}`]);
}

// The keys of the rows in which a view shows an item.
const subjects = {
    fleet: (one) => one.nodes ?? one.node,
    groups: groupText,
    durables: durableKey,
};

/** @type {(view: string, items: any[]) => string[][]} */
function queryOf(view, items) {
    if (view === 'dead')
        return items.length > 1 ? [] : [['type', items[0].type], ['group', items[0].group]];
    return [...new Set(items.flatMap(subjects[view]))].map((key) => ['only', key]);
}

/** @typedef {(item: any) => string[]} Remedy Returns advice, followed by the arguments of an evbus command, if any. */

/** @type {(subscription: any) => Element[]} For a durable subscription or leader that a retry holds up. */
export function skipAdvice({ name, held_up_by: text }) {
    const [, id] = /^event (.+?) of type \S+ has failed /.exec(text) ?? [];
    if (!id)
        return [];
    const separator = [name, id].some((word) => word.startsWith('-')) ? ['--'] : [];
    return [
        remedyLine('Fix the handler, or skip the event. No dead letter keeps it, so first save the output of',
            ['history', '--id', id, '--json']),
        remedyLine('Then run', ['durables', 'skip', ...separator, name, id]),
    ];
}

/** @type {(deletion: Remedy) => Remedy} */
const unlessBlocked = (deletion) => (one) =>
    (haveAllAnswered() ? deletion(one) : ['Its process may be blocked: not every service has responded.']);

/** @type {Record<string, Remedy>} */
const remedies = {
    inspect: (one) => ['For details, run', 'services', one.node],
    retry: (one) => ['Fix the cause, then run', 'dead', 'retry', '--all', '--type', one.type, '--group', one.group],
    fix: (one) => ['Fix the handler. For the reasons, run', 'jobs', '--type', one.type, '--group', one.group],
    raise: (one) => ['Add members, or raise the limit with', 'groups', 'limit', one.type, one.group, String(2 * one.limit)],
    serve: unlessBlocked((one) =>
        ['Start a member, or delete a retired group and its jobs with', 'groups', 'delete', one.type, one.group]),
    resume: (one) => ['To resume, run', 'groups', 'resume', one.type, one.group],
    start: unlessBlocked((one) => ['Start its service, or delete a retired name with', `${one.kind}s`, 'delete', one.name]),
};

/** @type {(remedy: Remedy, item: any) => Element[]} */
function adviceOf(remedy, item) {
    const [advice, ...words] = remedy(item);
    return [remedyLine(advice, words)];
}

// One finding for all items of a kind: `title` gets their number, `describe` names one, and `remedy` gets the first.
function finding(level, view, items, title, describe, remedy = undefined) {
    return items.length > 0 && { level, view, query: queryOf(view, items), title: title(items.length),
        detail: some(items.map(describe)), advice: remedy && adviceOf(remedy, items[0]) };
}

const most = (items, value) => items.filter((one) => value(one) > 0).sort((a, b) => value(b) - value(a));
const services = (number) => plural(number, 'service');
const groups = (number) => plural(number, 'group');

function retentionConflicts() {
    const settings = answering().flatMap((one) =>
        Object.entries(one.retention).map(([name, value]) => ({ name, value, service: one.name, node: one.node })));
    const describe = ([value, all]) => `${value} in ${some(all.map((one) => one.service), 1)}`;
    return [...groupBy(settings, (one) => one.name)]
        .map(([name, all]) => ({ name, nodes: all.map((one) => one.node),
            values: [...groupBy(all, (one) => one.value)].map(describe) }))
        .filter(({ values }) => values.length > 1);
}

// ---- one finding for one cause: the tables show every state, but a symptom gets no finding of its own ----

const CAUSES = ['stalled', 'failing', 'slow', 'lagging']; // each explains those after it
const causeOf = (subscription) => CAUSES.find((state) => isIn(state)(subscription));
const hasMember = (group, ...causes) => membersOf(group).some((one) => causes.includes(causeOf(one)));

const seesFullRedis = (service) => service.reason?.startsWith('Redis is out of memory');

function isSymptom(state, service, subscription) {
    if (!CAUSES.includes(state))
        return false;
    if (state !== causeOf(subscription))
        return true;
    if (state === 'stalled') // the reason continues with the subscription that waits for Redis
        return seesFullRedis(service) && service.reason.includes(`; ${subscription.pattern}`);
    const group = subscription.kind === 'group' &&
        fleet.groups.data?.find((one) => one.group === subscription.name && one.type === subscription.pattern);
    return group && (state === 'failing' ||
        (state === 'lagging' && (group.paused || isFallingBehind(group) || isCopyLagging(group))));
}

const isReportedByHolder = (durable) => holderOf(durable).some(causeOf);

// ---- the findings ----

function stateFinding(state, title) {
    const subscriptionsOf = (service) =>
        service.subscriptions.filter((one) => isIn(state)(one) && !isSymptom(state, service, one));
    const patternsOf = (service) => subscriptionsOf(service).map(({ pattern }) => pattern);
    const isAffected = (service) => patternsOf(service).length > 0 || !service.subscriptions.some(isIn(state));
    const describe = (service) => {
        const reason = state === 'stalled' && service.reason && !seesFullRedis(service) ? `: ${service.reason}` : '';
        const patterns = patternsOf(service);
        const isNamed = patterns.every((pattern) => reason.startsWith(`: ${pattern} `));
        const last = state === 'failing' && lastFailureText(subscriptionsOf(service));
        return `${service.name}${isNamed ? '' : ` (${some(patterns, 2)}${last ? `; ${last}` : ''})`}${reason}`;
    };
    const affected = answering().filter(isIn(state)).filter(isAffected);
    const found = finding(STATES[state][0], 'fleet', affected, title, describe, remedies.inspect);
    const held = found && state === 'stalled' && affected[0].subscriptions.find((one) =>
        one.held_up_by && affected[0].reason?.includes(one.held_up_by.split(' has failed ')[0]));
    return held ? { ...found, advice: skipAdvice(held) } : found;
}

function serviceFindings() {
    const all = answering();
    const losing = most(all.filter(isIn('loss')), (one) => one.lost.events);
    const others = all.filter((one) => !seesFullRedis(one));
    const full = all.find(seesFullRedis);
    return [
        full && { level: 'bad', view: '', title: 'Redis is full and refuses new events',
            detail: full.reason.split(/[:;] /)[1] },
        finding('bad', 'fleet', losing,
                (n) => `${plural(sum(losing, (one) => one.lost.events), 'event')} lost by ${services(n)}`,
                (one) => `${one.name} (${count(one.lost.events)}${
                    one.rates?.lost > 0 ? ', still losing' : ''})`, remedies.inspect),
        stateFinding('stalled', (n) => `Subscriptions have stalled in ${services(n)}`),
        stateFinding('slow', (n) => plural(n, 'slow service')),
        finding('bad', 'fleet', others.filter(isOutboxFull),
                (n) => `Outbox nearly full in ${services(n)}`,
                (one) => `${one.name} (${plural(one.outbox.events, 'event')})`),
        stateFinding('failing', (n) => `Handlers are failing in ${services(n)}`),
        stateFinding('gap', (n) => `${services(n)} may have missed events`),
        stateFinding('lagging', (n) => plural(n, 'lagging service')),
        finding('warn', 'fleet', others.filter((one) => isDegraded(one) && !isIn('stalled')(one)),
                (n) => `${services(n)} degraded`,
                (one) => (one.reason ? `${one.name} (${one.reason})` : one.name)),
        finding('warn', 'fleet', retentionConflicts(),
                () => 'Retention settings differ; the smallest trims for all',
                ({name, values}) => `${name} (${some(values)})`),
    ];
}

function groupFindings() {
    const all = fleet.groups.data ?? [];
    const label = (one) => `${one.group} of ${one.type}`;
    const backlog = (one) => `${label(one)} (backlog ${count(one.waiting)})`;
    const failing = (one) => {
        const last = lastFailureText(membersOf(one));
        return last ? `${label(one)} (${last})` : label(one);
    };
    return [
        finding('bad', 'dead', most(all, (one) => one.dead),
                () => plural(sum(all, (one) => one.dead), 'dead letter'),
                (one) => `${label(one)} (${count(one.dead)})`, remedies.retry),
        finding('bad', 'groups', all.filter((one) => hasMember(one, 'failing')),
                (n) => `Jobs are failing in ${groups(n)}`, failing, remedies.fix),
        finding('bad', 'groups', all.filter(isGroupFull),
                (n) => `${groups(n)} at the backlog limit`, backlog, remedies.raise),
        finding('warn', 'groups', most(all, (one) => one.dead_dropped),
                () => `${
                    plural(sum(all, (one) => one.dead_dropped),
                           'dead letter')} evicted by group.dead.max.bytes or group.dead.ttl`,
                (one) => `${label(one)} (${count(one.dead_dropped)})`),
        finding('warn', 'groups', all.filter((one) => !one.paused && isUnserved(one)),
                (n) => `${groups(n)} with a backlog and no live member`,
                (one) => `${label(one)} (backlog ${count(one.waiting + one.in_hand)})`, remedies.serve),
        finding('warn', 'groups', all.filter((one) => isFallingBehind(one) && !hasMember(one, 'stalled', 'failing')),
                (n) => `${groups(n)} falling behind`, backlog),
        finding('warn', 'groups', all.filter(isCopyLagging), (n) => `${groups(n)} lagging`,
                (one) => `${label(one)} (up to ${plural(one.uncopied, 'stored event')} to copy)`),
        finding('warn', 'groups', all.filter((one) => one.paused), (n) => `${groups(n)} paused`,
                backlog, remedies.resume),
    ];
}

export const isGroupFull = (one) => one.limit > 0 && one.waiting + one.in_hand >= one.limit;
export const isCopyLagging = (one) => one.uncopied >= LAGGING;

// Its members are running, but its backlog has been growing for some time.
export function isFallingBehind({ type, group, waiting, paused, members }) {
    const before = pointsOf(`group ${type} ${group}`).filter(([at]) => at <= Date.now() - LAG_MS).at(-1)?.[1];
    return !paused && members.length > 0 && before > 0 && waiting >= before + GROWTH;
}

/** @type {(durable: any) => string} The lag counts events of all types, but is 0 if none of them matches the pattern. */
function describeDurable({ name, lag_events: events, lag_ms: ms, kept_bytes: bytes }) {
    const lag = events ? `up to ${plural(events, 'event')} and ${duration(ms)} behind` : 'no backlog';
    return `${name} (${lag}${bytes ? `; keeps about ${size(bytes)} of the history` : ''})`;
}

function durableFindings() {
    const all = fleet.durables.data ?? [];
    const free = (kind) => all.filter((one) => one.kind === kind && !one.holder);
    return [
        finding('bad', 'durables', all.filter((one) => one.trimmed),
            (n) => `History trimmed past ${plural(n, 'checkpoint')}`, (one) => one.name),
        finding('warn', 'durables', all.filter((one) => one.holder && one.lag_ms >= LAG_MS && !isReportedByHolder(one)),
            (n) => `${plural(n, 'durable')} lagging`, describeDurable),
        finding('warn', 'durables', free('durable'), (n) => `${plural(n, 'durable')} without a holder`, describeDurable,
            remedies.start),
        finding('warn', 'durables', free('leader'), (n) => `${plural(n, 'election')} without a leader`, describeDurable,
            remedies.start),
    ];
}

// What could not be checked.
function unknowns() {
    const { data } = fleet.services;
    const unknown = (title, detail, view = '') => ({ level: 'unknown', view, title, detail });
    return [
        finding('unknown', 'fleet', allServices().filter((one) => !one.answered), (n) => `${services(n)} not responding`,
            (one) => nameOf(one.node)),
        data && !data.complete && unknown('The list of services may be incomplete', data.note ?? ''),
        data?.limited && unknown('The token covers only some event types', 'Other services are not shown.'),
        ...Object.entries(fleet).map(([name, { error }]) =>
            error && unknown(`The ${name} could not be checked`, error, name === 'services' ? '' : name)),
    ];
}

function verdict(isCut, isRefused) {
    const findings = [];
    if (isCut)
        return { level: 'unknown', title: 'Fleet state unknown: the gateway is unreachable', findings };
    if (gatewayMode() === 'degraded')
        return { level: 'bad', title: 'Fleet state unknown: Redis is unreachable', findings };
    if (gatewayMode() === 'local-only')
        return { level: '', title: 'No fleet: this gateway runs without Redis', findings };
    if (isRefused) // the page reports that once, and only above the views that it affects
        return { level: '', title: '', findings };
    const all = [...serviceFindings(), ...groupFindings(), ...durableFindings(), ...unknowns()].filter(Boolean);
    findings.push(...['bad', 'unknown', 'warn'].flatMap((level) => all.filter((one) => one.level === level)));
    if (findings.length > 0) {
        const others = findings.length > 1 ? `, and ${plural(findings.length - 1, 'more finding')}` : '';
        return { level: findings[0].level, title: `${findings[0].title}${others}`, findings };
    }
    if (Object.values(fleet).some((one) => !one.data))
        return { level: '', title: 'Checking the fleet …', findings };
    const connected = answering().filter((one) => !isGuest(one)).length;
    return { level: 'good', findings,
        title: `Healthy: ${services(connected)} connected, none is failing, slow or losing events` };
}

const labels = { bad: 'Problem', warn: 'Warning', unknown: 'Unknown' };

// Above the list of findings: "2 problems, 1 warning".
function tally(findings) {
    const names = { bad: 'problem', warn: 'warning', unknown: 'incomplete check' };
    const parts = [...groupBy(findings, (one) => one.level)].map(([level, all]) => plural(all.length, names[level]));
    return `The fleet has ${new Intl.ListFormat('en').format(parts)}`;
}

export function showVerdict(isCut, isRefused, view) {
    const { level, title, findings } = verdict(isCut, isRefused);
    byId('verdict').hidden = !title;
    byId('verdict').className = `note ${level} ${view === 'fleet' ? '' : 'brief'}`;
    patch('verdict-what', findings.length === 0 ? title : view === 'fleet' ? tally(findings) : link('fleet', title));
    patch('findings', ...findings.map((one) => keyed(one.title.replace(/[\d,]+|s\b/g, ''), make('li', {},
        badge(one.level, labels[one.level]), make('span', {}, one.view ? link(one.view, one.title, one.query)
            : make('b', {}, one.title), one.detail && `: ${one.detail}`, ...one.advice ?? [])))));
    document.title = level && level !== 'good' ? `${title} – evbus` : 'evbus';
}
