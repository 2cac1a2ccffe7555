// durables.js - the view Durables and leaders: who holds each, and how far behind it is.
import { answering, durableKey, fleet, haveAllAnswered, holderOf, isIn, LAG_MS, nameOf, placeholder, pointsOf }
    from './fleet.js';
import { duration, make, milliseconds, plural, size } from './text.js';
import { skipAdvice } from './verdict.js';
import { act, badge, button, confirm, matching, narrowed, numeric, patch, post, soft, some, stateColumn, table, trend }
    from './view.js';

async function remove({ name }) {
    const all = fleet.durables.data.filter((one) => one.kind === 'durable' && one.name === name);
    const lag = Math.max(...all.map((one) => one.lag_events));
    const doubt = haveAllAnswered() ? '' : 'Not every service has responded, and one may still use this name. ';
    if (!await confirm(`Remove durable ${name}?`, `${doubt}This permanently deletes its checkpoint for ` +
        `${some(all.map((one) => one.pattern ?? 'an unknown pattern'))}. If a service uses the name again, it does not ` +
        `resume there, and may skip up to ${plural(lag, 'event')}.`, 'Remove'))
        return undefined;
    await post('durables/delete', { name });
    return `Removed durable ${name}.`;
}

function stateOf(one) {
    const isLeader = one.kind === 'leader';
    const has = (state) => holderOf(one).some(isIn(state));
    const states = [has('stalled') && badge('bad', 'Stalled'), has('failing') && badge('bad', 'Failing'),
        one.trimmed && badge('bad', 'History trimmed'),
        !one.holder && badge('warn', isLeader ? 'No leader' : 'No holder'),
        one.holder && one.lag_ms >= LAG_MS && badge('warn', 'Lagging')].filter(Boolean);
    return states.length ? states : [badge('good', isLeader ? 'Elected' : 'Running')];
}

/** @type {(durable: any) => Element | false} Why it has stalled. */
function obstacleOf(durable) {
    const stalled = holderOf(durable).find(isIn('stalled'));
    if (stalled?.held_up_by)
        return make('div', {}, make('p', { className: 'error' }, `Held up: ${stalled.held_up_by}.`), ...skipAdvice(stalled));
    const reason = stalled && answering().find(({ node }) => node === durable.holder).reason;
    return Boolean(reason) && make('p', { className: 'error' }, `Its service reports: ${reason}.`);
}

const standbys = ({ name }) => answering().filter((service) =>
    service.subscriptions.some((one) => one.kind === 'leader' && one.name === name && !one.leading));

/** @param {any} one */
function describeHolder(one) {
    if (one.holder)
        return nameOf(one.holder);
    const none = `None for ${duration(one.idle_ms)}`;
    return one.kept_bytes >= 1e6 ? [none, soft(`keeps ${size(one.kept_bytes)} of the history`)] : none;
}

/** @type {(name: string, holder: string) => any[]} */
const columns = (name, holder) => [
    [name, (one) => [one.name, soft(one.pattern ?? 'unknown pattern')]],
    stateColumn(stateOf),
    [holder, describeHolder, 'wide'],
    numeric('Lag (events, all types)', (one) => one.lag_events, (events, one) => trend(events, pointsOf(durableKey(one)))),
    numeric('Lag (time)', (one) => one.lag_ms, milliseconds),
];

export function showDurables() {
    const all = matching(fleet.durables.data ?? [], 'durables-filter',
        (one) => `${durableKey(one)} ${nameOf(one.holder)}`, durableKey);
    const [durables, leaders] = ['durable', 'leader'].map((kind) => all.filter((one) => one.kind === kind));
    patch('durables-list', narrowed('durables-filter', 'durables and leaders'),
        placeholder(fleet.durables, durables.length, 'No durable subscriptions found.'),
        table(durables, { name: 'durables', key: durableKey, remark: obstacleOf, columns: [...columns('Durable', 'Holder'),
            ['Actions', (one) => !one.holder &&
                button('Remove', `Remove durable ${one.name}`, () => act(() => remove(one)), 'danger'), 'actions']] }));
    patch('leaders-list', placeholder(fleet.durables, leaders.length, 'No leader elections found.'),
        table(leaders, { name: 'leaders', key: durableKey, remark: obstacleOf, columns: [...columns('Election', 'Leader'),
            numeric('Standbys', (one) => standbys(one).length),
            ['Fencing token', (one) => String(one.fence ?? '–'), 'number wide', (one) => one.fence]] }));
}
