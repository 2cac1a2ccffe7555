// main.js - switches between the views, polls the gateway's own state, and reports when it does not respond.
import { showDurables } from './durables.js';
import { showEvents } from './events.js';
import { fleet, startFleet } from './fleet.js';
import { ask, askForToken, askMode, Refusal } from './gateway.js';
import { showGroups } from './groups.js';
import { showDead, showJobs, showScheduled } from './jobs.js';
import { showFleet, showTypes } from './services.js';
import { gatewayMode, isAway, show, showRedis, showSlow } from './status.js';
import { byId, count, duration, say, time } from './text.js';
import { showTrace } from './trace.js';
import { showVerdict } from './verdict.js';
import { permissions, report, route, sum } from './view.js';

const EVERY_MS = 2000;
const EVERY_MS_AWAY = 1000; // its countdown is short
let sampled = 0; // seconds whose rates are here
let heard = Date.now();
let isCut = false;
let refusal = ''; // why the gateway denies this page its state

// ---- views ----

const views = { fleet: showFleet, types: showTypes, groups: showGroups, durables: showDurables, jobs: showJobs,
    dead: showDead, scheduled: showScheduled, events: showEvents, trace: showTrace, gateway: showSlow };

const currentView = () => (Object.hasOwn(views, route().name) ? route().name : 'fleet');

/** @type {(view: string) => void} */
function showRefusal(view) {
    const isAllowed = ['events', 'trace'].includes(view) && refusal.includes('scope "admin"');
    byId('denied').hidden = !refusal || isAllowed;
    say('denied-why', refusal);
}

function showView() {
    const view = currentView();
    const dead = sum(fleet.groups.data ?? [], (one) => one.dead);
    showVerdict(isCut, Boolean(refusal), view);
    showRefusal(view);
    for (const name of Object.keys(views)) {
        byId(`view-${name}`).hidden = name !== view;
        byId(`to-${name}`).ariaCurrent = name === view ? 'page' : null;
    }
    byId('jobs-bar').hidden = !['jobs', 'dead', 'scheduled'].includes(view);
    byId('read-only').hidden = !permissions.isReadOnly || !['groups', 'durables', 'jobs', 'dead', 'scheduled'].includes(view);
    byId('redis').hidden = view !== 'gateway' && !isAway() && gatewayMode() !== 'local-only';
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

// A token that is limited to some types, or lacks the scope admin, gets only the mode.
async function askGateway() {
    try {
        const state = await ask(`dashboard/state?after=${sampled}`);
        return [state, state.limited ? null : await ask('stats')];
    } catch (error) {
        if (!(error instanceof Refusal) || error.status >= 500) // a proxy may have answered
            throw error;
        return [{ mode: await askMode().catch(() => 'unknown'), limited: true, refusal: error.message }, null];
    }
}

function showAnswers([state, stats]) {
    sampled = state.limited || state.sampled < sampled ? 0 : state.sampled; // another gateway has its own count
    refusal = state.refusal ?? '';
    permissions.isReadOnly = Boolean(state.read_only);
    show(state, stats);
}

async function refresh() {
    const answers = await askGateway().catch((error) => error);
    isCut = answers instanceof Error;
    if (!isCut)
        heard = Date.now();
    showCut();
    if (!isCut)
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
byId('denied-token').addEventListener('click', () => askForToken(refusal));
byId('outcome-close').addEventListener('click', () => report(''));
setInterval(() => (isCut ? showCut() : showRedis()), 1000);
await refresh();
startFleet();
