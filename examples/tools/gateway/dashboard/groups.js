// groups.js - the view Groups: backlogs and members of consumer groups; pause, resume and purge.
import { answering, fleet, hasLiveMember, isSlow, isUnserved, nameOf, placeholder, pointsOf } from './fleet.js';
import { count, duration, plural } from './text.js';
import { isFallingBehind, isGroupFull } from './verdict.js';
import { act, badge, button, confirm, facts, link, matching, patch, post, soft, table, trend } from './view.js';

export const groupText = ({ group, type }) => `group ${group} (${type})`;

async function pause({ type, group }) {
    const text = groupText({ type, group });
    if (!await confirm(`Pause ${text}?`, 'Its members start no more handlers, and its backlog grows until you resume it. ' +
        'Members of version 0.1.0 ignore a pause.', 'Pause'))
        return undefined;
    await post('groups/pause', { type, group });
    return `Paused ${text}.`;
}

async function resume({ type, group }) {
    await post('groups/resume', { type, group });
    return `Resumed ${groupText({ type, group })}.`;
}

async function purge({ type, group, waiting }) {
    const text = groupText({ type, group });
    if (!await confirm(`Purge ${text}?`, `This permanently removes its backlog, now ${plural(waiting, 'event')}, ` +
        'including events that arrive meanwhile. Running events and dead letters stay.', 'Purge'))
        return undefined;
    return `Purged ${plural((await post('groups/purge', { type, group })).count, 'event')} from ${text}.`;
}

const hasSlowMember = ({ type, group }) => answering().some((service) =>
    service.subscriptions.some((one) => one.kind === 'group' && one.name === group && one.pattern === type && isSlow(one)));

function stateOf(one) {
    const states = [isGroupFull(one) && badge('bad', 'Full'), hasSlowMember(one) && badge('bad', 'Slow member'),
        one.paused && badge('warn', 'Paused'), isFallingBehind(one) && badge('warn', 'Falling behind'),
        !hasLiveMember(one) && badge(isUnserved(one) ? 'warn' : '', 'No live member')].filter(Boolean);
    return states.length ? states : badge('good', 'Running');
}

function actions(one) {
    const action = (text, run, className = '') =>
        button(text, `${text} ${groupText(one)}`, () => act(() => run(one)), className);
    const toggle = one.paused ? action('Resume', resume) : action('Pause', pause);
    toggle.dataset.key = 'toggle'; // keeps the focus
    return [toggle, action('Purge', purge, 'danger')];
}

const details = (one) => [
    facts([['Backlog limit', one.limit ? count(one.limit) : 'none'], ['Redelivered', count(one.again)],
        ['Evicted dead letters', count(one.dead_dropped)]]),
    table(one.members, { name: `members ${groupText(one)}`, key: (member) => member.name, columns: [
        ['Member', ({ name }) => (answering().some(({ node }) => node === name) ? nameOf(name) : name)],
        ['In flight', (member) => count(member.in_hand), 'number'],
        ['Last fetch', (member) => `${duration(member.silent_ms)} ago`, 'number'],
    ] }),
];

export function showGroups() {
    const rows = matching(fleet.groups.data ?? [], 'groups-filter', groupText);
    patch('groups-list', placeholder(fleet.groups, rows.length, 'No consumer groups found.'),
        table(rows, { name: 'groups', key: groupText, details, columns: [
            ['Group', (one) => [one.group, soft(one.type)]],
            ['State', stateOf, 'wide bare'],
            ['Members', (one) => count(one.members.length), 'number'],
            ['Backlog', (one) => trend(one.waiting, pointsOf(`group ${one.type} ${one.group}`)), 'number'],
            ['In flight', (one) => count(one.in_hand), 'number'],
            ['Retrying', (one) => count(one.retrying), 'number'],
            ['Dead letters', (one) => (one.dead ? link('dead', count(one.dead), { type: one.type, group: one.group }) : '0'),
                'number'],
            ['Actions', actions, 'actions'],
        ] }));
}
