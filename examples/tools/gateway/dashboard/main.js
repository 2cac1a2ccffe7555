// main.js - switches between the views, polls the gateway's own state, and reports when it does not respond.
import { showDurables } from './durables.js';
import { showEvents } from './events.js';
import { fleet, startFleet } from './fleet.js';
import { ask, askForToken, Refusal } from './gateway.js';
import { showGroups } from './groups.js';
import { showDead, showJobs, showScheduled } from './jobs.js';
import { showFleet, showTypes } from './services.js';
import { gatewayMode, isAway, show, showRedis, showSlow } from './status.js';
import { byId, count, duration, make, say, time } from './text.js';
import { showTrace } from './trace.js';
import { showVerdict } from './verdict.js';
import { permissions, report, route, sum } from './view.js';

const EVERY_MS = 2000;
const EVERY_MS_AWAY = 1000; // its countdown is short
let sampled = 0; // seconds whose rates are here
let heard = Date.now();
let isCut = false;
let isRefused = false;

// ---- views ----

const views = { fleet: showFleet, types: showTypes, groups: showGroups, durables: showDurables, jobs: showJobs,
    dead: showDead, scheduled: showScheduled, events: showEvents, trace: showTrace, gateway: showSlow };

const currentView = () => (Object.hasOwn(views, route().name) ? route().name : 'fleet');

function showView() {
    const view = currentView();
    const dead = sum(fleet.groups.data ?? [], (one) => one.dead);
    showVerdict(isCut, view);
    for (const name of Object.keys(views)) {
        byId(`view-${name}`).hidden = name !== view;
        byId(`to-${name}`).ariaCurrent = name === view ? 'page' : null;
    }
    byId('jobs-bar').hidden = !['jobs', 'dead', 'scheduled'].includes(view);
    byId('read-only').hidden = !permissions.isReadOnly || !['groups', 'durables', 'jobs', 'dead', 'scheduled'].includes(view);
    byId('redis').hidden = view !== 'gateway' && !isRefused && !isAway() && gatewayMode() !== 'local-only';
    say('dead-count', dead ? count(dead) : '');
    views[view](Object.fromEntries(route().parameters));
}

// A filter from an earlier visit must not hide the subject of a link.
function followLink() {
    const { parameters } = route();
    const filter = byId(`view-${currentView()}`).querySelector('.title input');
    if (filter)
        filter.value = '';
    report('');
    showView();
    if (parameters.has('only'))
        filter?.closest('section').focus();
}

// ---- the gateway's state ----

function showCut() {
    byId('cut').hidden = !isCut;
    say('cut-what', isCut ? `The gateway has been unreachable since ${time(heard)}.` : '');
    say('cut-detail', isCut ? `The figures are ${duration(Date.now() - heard)} old. The page reconnects automatically.` : '');
}

// The token is valid, but lacks the scope.
function showRefusal(error) {
    const other = make('button', { onclick: () => askForToken(error.message) }, 'Use another token');
    say('redis-what', 'Access denied');
    if (!byId('redis-detail').textContent.startsWith(error.message))
        byId('redis-detail').replaceChildren(`${error.message} `, other);
}

// A token that is limited to some types gets no statistics.
async function askGateway() {
    const state = await ask(`dashboard/state?after=${sampled}`);
    return [state, state.limited ? null : await ask('stats')];
}

function showAnswers([state, stats]) {
    sampled = state.limited || state.sampled < sampled ? 0 : state.sampled; // another gateway has its own count
    permissions.isReadOnly = Boolean(state.read_only);
    show(state, stats);
}

async function refresh() {
    const answers = await askGateway().catch((error) => error);
    isRefused = answers instanceof Refusal && answers.status < 500; // else a proxy may have answered
    isCut = answers instanceof Error && !isRefused;
    if (!isCut)
        heard = Date.now();
    showCut();
    if (isRefused)
        showRefusal(answers);
    else if (!isCut)
        showAnswers(answers);
    setTimeout(refresh, isAway() ? EVERY_MS_AWAY : EVERY_MS);
    showView();
}

document.addEventListener('render', showView);
document.addEventListener('input', showView);
window.addEventListener('hashchange', followLink);
document.addEventListener('click', ({ target }) => { // a link to the current address causes no hashchange
    if (/** @type {Element} */ (target).closest('a')?.href === location.href)
        window.dispatchEvent(new Event('hashchange'));
});
byId('outcome-close').addEventListener('click', () => report(''));
setInterval(() => (isCut ? showCut() : isRefused || showRedis()), 1000);
await refresh();
startFleet();
