// dead.js - the summaries above the list of dead letters: by group, with actions on a whole group, and by reason.
import { fleet, groupText } from './fleet.js';
import { Refusal, UNLIMITED } from './gateway.js';
import { get } from './search.js';
import { count, make, plural, shorten, time } from './text.js';
import { act, button, confirm, groupBy, link, numeric, patch, post, report, soft, sum, table } from './view.js';

const past = { retry: 'Retried', drop: 'Dropped' };
const NEWEST = 20; // so many letters of the largest default size fit into one query

// `until` leaves out letters that are newer than the confirmation, such as retried events that fail again.
async function settleAll(verb, { type, group, dead }) {
    const text = groupText({ type, group });
    const { events, warning } = await get('dead', { type, limit: NEWEST });
    const until = events.map((letter) => letter.time).sort((a, b) => Date.parse(a) - Date.parse(b)).at(-1);
    if (!until)
        return warning ? `${warning}.` : `No dead letters found for ${text}.`;
    const all = plural(dead, 'dead letter');
    const [title, effect] = verb === 'drop' ? ['Drop', 'permanently discarded'] : ['Retry', 'redelivered to the group'];
    if (!await confirm(`${title} ${all} of ${text}?`,
        `All its events that failed until ${time(until)} are ${effect}, whatever the filter shows.`, `${title} all`))
        return undefined;
    let done = 0;
    let answer;
    do {
        report(`${past[verb]} ${count(done)} of ${all} …`);
        answer = await post(`dead/${verb}`, { type, group, until }, UNLIMITED);
        done += answer.count;
    } while (answer.more && answer.count > 0);
    const leftOut = answer.warning ?? (done < dead && warning); // letters after `until` are only in the first answer
    const outcome = `${past[verb]} ${plural(done, 'dead letter')} of ${text}.${leftOut ? ` ${leftOut}.` : ''}`;
    if (answer.failed)
        throw new Refusal(200, `${plural(answer.failed, 'dead letter')} (${answer.error}). ${outcome}`);
    return answer.more ? `${outcome} More are left: repeat the action.` : outcome;
}

export function showDeadGroups(selected) {
    const all = (fleet.groups.data ?? []).filter((one) => one.dead > 0).sort((a, b) => b.dead - a.dead);
    const rows = selected ? all.filter((one) => groupText(one) === groupText(selected)) : all;
    const action = (text, verb, one, className = '') =>
        button(text, `${text}: ${groupText(one)}`, () => act(() => settleAll(verb, one)), className);
    const back = selected && make('p', { className: 'remark' }, `Only ${groupText(selected)}. `,
        link('dead', `Show all groups (${plural(sum(all, (one) => one.dead), 'dead letter')})`));
    const list = table(rows, { name: 'dead groups', rows: 5, key: groupText, columns: [
        ['Group', (one) => [link('dead', one.group, { type: one.type, group: one.group }), soft(one.type)]],
        numeric('Dead letters', (one) => one.dead),
        ['Actions', (one) => [action('Retry all', 'retry', one), action('Drop all', 'drop', one, 'danger')], 'actions'],
    ] });
    patch('dead-groups', list && make('h2', {}, 'By group'), back, list);
}

export function showReasons(letters) {
    const reasons = [...groupBy(letters, (one) => one.reason || 'No reason given')].sort((a, b) => b[1].length - a[1].length);
    const list = table(reasons.slice(0, 5), { name: 'reasons', key: ([reason]) => reason, details: ([reason]) => [reason],
        columns: [['Reason', ([reason]) => shorten(reason)], numeric('Listed letters', ([, all]) => all.length)] });
    patch('dead-reasons', list && make('h2', {}, 'Most frequent reasons'), list);
}
