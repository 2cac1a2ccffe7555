// groups.js - what waits in the groups of the whole bus. Redis counts, so only when the page opens or is asked.
import { ask } from './gateway.js';
import { isAway } from './status.js';
import { byId, count, make, plural, say, time } from './text.js';

const ROWS = 100;
const cell = (value) => make('td', { className: 'number' }, count(value));
const worstFirst = (a, b) => b.dead - a.dead || b.waiting - a.waiting || a.type.localeCompare(b.type);

function row(one) {
    const isBad = one.dead > 0 || (one.waiting > 0 && one.members.length === 0);
    return make('tr', { className: isBad ? 'bad' : '' }, make('th', { scope: 'row' }, one.type),
        make('td', {}, one.group), cell(one.members.length), cell(one.waiting), cell(one.in_hand), cell(one.dead));
}

const sum = (groups, key) => groups.reduce((all, one) => all + one[key], 0);

function summary(groups) {
    if (groups.length === 0)
        return 'No type has a group.';
    const dead = sum(groups, 'dead');
    const advice = dead ? ` ${plural(dead, 'dead letter')}: "evbus dead list" shows them.` : '';
    const waiting = sum(groups, 'waiting');
    const wait = `${plural(waiting, 'event')} ${waiting === 1 ? 'waits' : 'wait'}`;
    return `${wait} in ${plural(groups.length, 'group')}.${advice}`;
}

export async function countGroups() {
    if (isAway()) {
        say('groups-what', `Groups can't be checked while Redis is away (${time(Date.now())}).`);
        byId('groups-all').hidden = true;
        return;
    }
    const button = byId('groups-again');
    button.disabled = true;
    say('groups-what', 'Counting …');
    const groups = await ask('/groups').catch((error) => error);
    button.disabled = false;
    if (groups instanceof Error) {
        say('groups-what', `Not known: ${groups.message} (${time(Date.now())}).`);
        byId('groups-all').hidden = true;
        return;
    }
    say('groups-what', `${summary(groups)} Counted at ${time(Date.now())}.`);
    byId('groups').classList.toggle('bad', sum(groups, 'dead') > 0);
    byId('groups-all').hidden = groups.length === 0;
    byId('groups-all').tBodies[0].replaceChildren(...groups.sort(worstFirst).slice(0, ROWS).map(row));
}

export function startGroups() {
    byId('groups-again').addEventListener('click', countGroups);
    return countGroups();
}
