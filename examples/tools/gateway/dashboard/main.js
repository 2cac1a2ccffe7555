// main.js - asks the gateway for its state every two seconds, and says so if it does not answer.
import { startEvents } from './events.js';
import { ask, askForToken, Refusal } from './gateway.js';
import { countGroups, startGroups } from './groups.js';
import { isAway, show, showRedis } from './status.js';
import { byId, duration, make, say, time } from './text.js';

const EVERY_MS = 2000;
const EVERY_MS_AWAY = 1000; // its countdown is short
let sampled = 0; // seconds whose rates are here
let heard = Date.now();
let isCut = false;

function showCut() {
    byId('cut').hidden = !isCut;
    say('cut-what', isCut ? `No contact with the gateway since ${time(heard)}.` : '');
    say('cut-detail', isCut ? `For ${duration(Date.now() - heard)}. What you see is from then. The page goes on by ` +
        'itself as soon as the gateway answers.' : '');
    if (isCut)
        document.title = 'No contact – evbus';
}

// The token is good, but not for this.
function showRefusal(error) {
    const other = make('button', { onclick: () => askForToken(error.message) }, 'Use another token');
    say('redis-what', 'The gateway does not show its state');
    byId('redis-detail').replaceChildren(`${error.message} `, other);
}

function showAnswers([state, stats]) {
    sampled = state.sampled < sampled ? 0 : state.sampled; // another gateway counts anew
    const wasAway = isAway();
    show(state, stats);
    if (wasAway && !isAway())
        countGroups();
}

async function refresh() {
    const questions = [ask(`/dashboard/state?after=${sampled}`), ask('/stats')];
    const answers = await Promise.all(questions).catch((error) => error);
    const isRefused = answers instanceof Refusal && answers.status < 500; // else a proxy may have answered
    isCut = answers instanceof Error && !isRefused;
    if (!isCut)
        heard = Date.now();
    showCut();
    if (isRefused)
        showRefusal(answers);
    else if (!isCut)
        showAnswers(answers);
}

async function run() {
    await refresh();
    setTimeout(run, isAway() ? EVERY_MS_AWAY : EVERY_MS);
}

setInterval(() => (isCut ? showCut() : showRedis()), 1000);
await refresh();
startEvents();
startGroups();
setTimeout(run, EVERY_MS);
