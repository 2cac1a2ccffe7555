#!/usr/bin/env node
// dashboard.mjs - the dashboard of evbus-gateway in a real browser, with a Redis server and gateways of its own.
// EVB_TEST_CHROMIUM: the browser, if it is not in PATH.
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer, request as forward } from 'node:http';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import axe from 'axe-core';
import { chromium } from 'playwright-core';

const SOON = 60000;
const TOKEN = 'a-token-for-the-dashboard-0123456789';
const NO_REUSE = { connection: 'close' }; // Node.js does not retry when an idle connection is closed under a request
const built = (name) => new URL(`../${name}`, import.meta.url).pathname;
const folder = mkdtempSync(join(tmpdir(), 'evb-dashboard-'));
const running = new Set();
const complaints = []; // of the browser's console
const hosts = new Set(); // that the page has asked
let redis, gateway, browser, page;

// ---- servers ----

const freePort = () => Number(execFileSync('tests/harness/free_ports.py', ['1', String(process.pid)]));

function start(program, ...words) {
    const child = spawn(program, words, { stdio: ['ignore', 'ignore', 'pipe'] });
    running.add(child);
    child.log = '';
    child.stderr.on('data', (text) => { child.log += text; });
    child.ended = new Promise((resolve) => child.on('close', resolve)).then(() => running.delete(child));
    return child;
}

async function kill(child) {
    child.kill('SIGKILL');
    await child.ended;
}

async function until(what, isTrue) {
    const end = Date.now() + SOON;
    while (!await isTrue()) {
        if (Date.now() > end)
            throw new Error(`in ${SOON} ms not: ${what}`);
        await new Promise((resolve) => setTimeout(resolve, 20));
    }
}

const startRedis = (port) =>
    start('redis-server', '--port', port, '--bind', '127.0.0.1', '--dir', folder, '--save', '');

async function startGateway(port, ...words) {
    const child = start(built('evbus-gateway'), '--listen', `127.0.0.1:${port}`, '--url', redisUrl, ...words);
    await until('the gateway listens', () => child.log.includes('listening on'));
    return child;
}

const OPERATOR = { Authorization: `Bearer ${TOKEN}` };
const guardedPorts = new Set(); // of the gateways for which the page and call() use TOKEN

// The fleet's actions need a token.
function startGuarded(port, ...words) {
    const file = join(folder, 'operator');
    writeFileSync(file, `${TOKEN} publish,read,history,admin\n`);
    guardedPorts.add(port);
    return startGateway(port, '--tokens', file, ...words);
}

const publish = (source, type, data, ...words) =>
    execFileSync(built('evbus'), ['pub', '--url', redisUrl, '--source', source, ...words, type, JSON.stringify(data)]);

// ---- the page ----

const shows = (selector, text) =>
    page.locator(selector).filter({ hasText: text, visible: true }).first().waitFor({ timeout: SOON })
        .catch(async () => { throw new Error(`${selector} does not show "${text}", but ${await texts(selector)}`); });

function equal(found, wanted) {
    if (JSON.stringify(found) !== JSON.stringify(wanted))
        throw new Error(`${JSON.stringify(found)} instead of ${JSON.stringify(wanted)}`);
}

const texts = (selector) => page.locator(selector).allTextContents();

async function fitsAt(width) {
    await page.setViewportSize({ width, height: 800 });
    equal(await page.evaluate(() => document.documentElement.scrollWidth), width);
    equal(await page.locator('.list td').evaluateAll((cells) =>
        cells.filter((cell) => cell.scrollWidth > cell.clientWidth).map((cell) => cell.textContent)), []);
    await page.setViewportSize({ width: 1280, height: 800 });
}

// axe-core finds no serious or critical violation in these views, as they were last drawn. It examines a copy,
// because the page changes while axe-core runs.
async function areAccessible(...views) {
    if (!await page.evaluate(() => 'axe' in window))
        await page.evaluate(axe.source);
    const violations = await page.evaluate(async (names) => {
        const main = document.querySelector('main');
        const copy = main.cloneNode(true);
        copy.querySelectorAll('[id^=view-]').forEach((one) => (names.includes(one.id) ? one.hidden = false : one.remove()));
        main.after(copy);
        const results = await window.axe.run({ exclude: [main] }, { resultTypes: ['violations'], preload: false });
        copy.remove();
        return results.violations;
    }, views.map((name) => `view-${name}`));
    equal(violations.filter(({ impact }) => ['serious', 'critical'].includes(impact))
        .map(({ id, nodes }) => `${id}: ${nodes[0].html}`), []);
}

async function open(port, path = '/', token = guardedPorts.has(port) && TOKEN) {
    page = await (await browser.newContext({ viewport: { width: 1280, height: 800 } })).newPage();
    page.setDefaultTimeout(SOON);
    await page.addInitScript(() => { // the page polls four times as often
        const { setTimeout: original } = window;
        window.setTimeout = (run, ms, ...rest) => original(run, ms / 4, ...rest);
    });
    if (token)
        await page.addInitScript((text) => sessionStorage.setItem('evbus-token', text), token);
    page.on('request', (request) => hosts.add(new URL(request.url()).host));
    page.on('websocket', (socket) => hosts.add(new URL(socket.url()).host));
    page.on('pageerror', (error) => complaints.push(String(error)));
    page.on('console', (message) => message.type() === 'error' && complaints.push(message.text()));
    await page.goto(`http://127.0.0.1:${port}${path}`);
}

async function view(name) {
    await page.click(`#to-${name}`);
    await page.locator(`#view-${name}`).waitFor();
}

/** @type {(hash: string) => Promise<void>} */
const go = (hash) => page.evaluate((text) => { location.hash = text; }, hash);

// ---- this gateway ----

async function isHealthy() {
    await open(port);
    await shows('#verdict.good', 'Healthy: 1 service connected');
    await view('gateway');
    await shows('#redis h2', /^Redis is connected since \d\d:\d\d:\d\d$/);
    await shows('#lost-what', 'None since the gateway started');
    await shows('#slow-what', 'No client is connected except this page.');
    await fitsAt(400);
    await view('events');
    await shows('#live-what', 'New events of > appear here');
    await fitsAt(400);
}

async function publishesByKeyboard() {
    await page.focus('#event [name=type]');
    await page.keyboard.type('order.created');
    await page.keyboard.press('Tab');
    await page.keyboard.type('way-1');
    await page.keyboard.press('Tab');
    await page.keyboard.press('Control+A');
    await page.keyboard.type('{"id":12345678901234567890}');
    await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
    await shows('#publish-what', 'Published order.created at');
    await shows('#live-events li', '{"id":12345678901234567890}');
    await view('gateway');
    await shows('.chart', /^Published by clients.*Peak [1-9]/);
    await view('events');
}

async function publishesOnceForADoubleClick() {
    await page.evaluate(() => {
        window.submitted = 0;
        document.addEventListener('submit', () => window.submitted++);
    });
    await page.fill('#event [name=type]', 'button.clicked');
    await page.fill('#event [name=correlation]', '');
    await page.dblclick('#event button');
    await shows('#live-events li', 'button.clicked');
    equal(await page.evaluate(() => window.submitted), 1);
}

async function showsMarkupAsText() {
    publish('<i>shop</i>', 'note.markup', '<img src=x onerror=alert(1)>', '--correlation', '<b>way</b>');
    await shows('#live-events li', '"<img src=x onerror=alert(1)>"');
    await shows('#live-events li', '<i>shop</i>');
    equal(await page.locator('img, #live-events i, #live-events b').count(), 0);
    publish('shop', 'note.direction', 'a\u202eb \u05d0\u05d1 1');
    await shows('#live-events summary', '"a\\u202eb \u05d0\u05d1 1"');
    equal(await texts('#live-events bdi'), ['\u05d0\u05d1']);
}

async function showsNoData() {
    tool('pub', 'cache.flush');
    await shows('#live-events li', /cache\.flush.*no data$/);
    await search('cache.flush', '1h');
    await shows('#history-events summary', /^no data$/);
    await areAccessible('events', 'gateway');
}

async function filters() {
    await page.fill('#live-filter [name=type]', 'order.*');
    await page.fill('#live-filter [name=text]', 'blue');
    await page.keyboard.press('Enter');
    await shows('#live-what', 'New events of order.* appear here');
    publish('shop', 'note.other', 'blue');
    publish('shop', 'order.red', 'red');
    publish('shop', 'order.blue', 'blue');
    await shows('#live-events li', 'order.blue');
    equal(await texts('#live-events strong'), ['order.blue']);
}

async function pauses() {
    await page.click('#pause');
    publish('shop', 'order.later', 'blue');
    await shows('#live-more', 'Paused: 1 new event.');
    equal(await texts('#live-events strong'), ['order.blue']);
    await page.click('#pause');
    await shows('#live-events li', 'order.later');
}

async function showsTheWay() {
    publish('payment', 'order.paid', 1, '--correlation', 'way-1');
    publish('warehouse', 'order.shipped', 1, '--correlation', 'way-1');
    await page.fill('#search [name=correlation]', 'way-1');
    await page.fill('#search [name=type]', 'order.shipped');
    await page.click('#search button');
    await shows('#history-what', /^1 event, /);
    await page.click('#history-events button');
    await shows('#trace-what', '3 events of 3 services,');
    equal(await texts('#trace-events strong'), ['order.created', 'order.paid', 'order.shipped']);
    equal(await texts('#trace-events .step span'), ['evbus-gateway', 'payment', 'warehouse']);
    await fitsAt(400);
    await view('events');
    await page.focus('#history-events summary');
    await page.keyboard.press('Enter');
    await shows('#history-events details button', 'Show trace');
    await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
    await shows('#trace-what', '3 events of 3 services,');
    await view('events');
}

async function showsAFanOut() {
    for (const [type, eventId, evbuscause] of [['album.added', 'a'], ['photo.added', 'p1', 'a'], ['photo.added', 'p2', 'a'],
        ['photo.resized', 'r1', 'p1'], ['photo.resized', 'r2', 'p2'], ['album.viewed', 'v']]) {
        const input = JSON.stringify({ type, eventId, correlationId: 'album', evbuscause, data: eventId });
        execFileSync(built('evbus'), ['pub', '--url', redisUrl, '--envelope'], { input });
    }
    await page.evaluate("location.hash = '#trace?id=album'");
    await shows('#trace-what', '6 events of ');
    equal(await page.locator('#trace-events li').evaluateAll((rows) =>
        rows.map((row) => `${row.ariaLevel}${row.querySelector('summary').textContent}`)),
    ['1"a"', '2"p1"', '3"r1"', '2"p2"', '3"r2"', '1"v"']);
    await view('events');
}

async function search(type, since) {
    await page.fill('#search [name=type]', type);
    await page.fill('#search [name=since]', since);
    await page.fill('#search [name=correlation]', '');
    await page.click('#search button');
}

const publishMany = (numbers) => page.evaluate(([all, headers]) => Promise.all(all.map((payload) => fetch('/api/events/publish',
    { method: 'POST', headers, body: JSON.stringify({ type: 'many', payload }) }))), [numbers, OPERATOR]);

// Many events have the same millisecond: none may be missing or come twice.
async function searchesFurther() {
    const numbers = Array.from({ length: 230 }, (_, i) => i);
    const since = await page.evaluate(() => new Date().toLocaleTimeString('en-GB'));
    await publishMany(numbers);
    await until('Redis has all events', () =>
        tool('history', '--type', 'many', '--limit', '1000', '--json').trim().split('\n').length === numbers.length);
    await search('many', since);
    await shows('#history-what', /^100 events, \d\d:\d\d:\d\d to \d\d:\d\d:\d\d\. There are older events\.$/);
    await page.click('#older');
    await shows('#history-what', /^200 events, .*older/);
    await page.click('#older');
    await shows('#history-what', /^230 events, [\d: to]+\.$/);
    equal(await page.isVisible('#older'), false);
    equal((await texts('#history-events summary')).map(Number).sort((a, b) => a - b), numbers);
}

const isInSight = (selector) => page.locator(selector).evaluate((element) => {
    const { top, bottom } = element.getBoundingClientRect();
    return top >= 0 && bottom <= document.documentElement.clientHeight;
});

async function staysAtTheSearch() {
    for (const width of [400, 1280]) {
        await page.setViewportSize({ width, height: 800 });
        await search('many', '1h');
        await shows('#history-what', /^100 events/);
        await until('the first result is in sight', () => isInSight('#history-events li >> nth=0'));
    }
    await search('many', '25:00');
    await shows('#history-what.error', 'Failed: ');
    equal(await isInSight('#history-what'), true);
    equal(await page.locator('#history-events li').count(), 0);
    complaints.splice(0, 1); // the browser's own, of the status 400
}

async function leavesTheWheelToThePage() {
    const list = page.locator('#live-events');
    const places = () => list.evaluate((element) => [element.scrollTop > 0, document.scrollingElement.scrollTop]);
    await page.fill('#live-filter [name=type]', '>');
    await page.fill('#live-filter [name=text]', '');
    await page.keyboard.press('Enter');
    await shows('#live-what', 'New events of > appear here');
    await publishMany(Array(50).fill(1));
    await until('the list is longer than its box', () => list.evaluate((one) => one.scrollHeight > one.clientHeight));
    await list.hover();
    const [, before] = await places();
    await page.mouse.wheel(0, 50);
    await until('the page has moved', async () => (await places())[1] > before);
    equal((await places())[0], false);
    await list.click({ position: { x: 5, y: 100 } });
    await page.mouse.wheel(0, 50);
    await until('the list has moved', async () => (await places())[0]);
    await page.focus('#live-filter [name=type]');
}

// ---- the fleet ----

const services = {};

async function startService(name, ...words) {
    const child = start('env', `EVBUS_BUS_NAME=${name}`, built('beside/service'), ...words);
    await until(`${name} is ready`, () => child.log.includes('ready'));
    services[name] = child;
}

const tool = (...words) => execFileSync(built('evbus'), [...words, '--url', redisUrl], { stdio: 'pipe' }).toString();
const groupOf = (name) => JSON.parse(tool('groups', '--json')).find((one) => one.group === name);
const press = (name) => page.getByRole('button', { name }).first().click();

const firstCellsAre = (list, names) => until(`${list} lists ${names}`,
    async () => String(await texts(`${list} .expand`)) === String(names));

// With a body, a POST. Returns the status and the JSON.
async function call(at, path, body = undefined, headers = guardedPorts.has(at) ? OPERATOR : {}) {
    const response = await fetch(`http://127.0.0.1:${at}/${path}`,
        { headers: { ...headers, ...NO_REUSE }, ...(body && { method: 'POST', body: JSON.stringify(body) }) });
    return [response.status, await response.json()];
}

// For the page, this service and its subscriptions have stalled.
function showAsStalled(name) {
    return page.route('**/fleet/services', async (route) => {
        const [status, json] = await call(port, 'fleet/services');
        json.services?.filter((one) => one.name === name).flatMap((one) => [one, ...one.subscriptions ?? []])
            .forEach((one) => one.states?.push('stalled'));
        await route.fulfill({ status, json });
    });
}

async function answersTheOperatorsQuestions() {
    await Promise.all([
        startService('billing', 'fail', 'invoice.*', 'group=billing'),
        startService('mailer', 'hang', 'mail.send', 'deliver=workers size=10 full=drop-oldest'),
        startService('audit', 'handle', 'invoice.*', 'durable=audit'),
        startService('<b>cron</b>', 'handle', 'clock.tick', 'leader=cron', 'error', 'invoice.due', ''),
        startService('resizer', 'hang', 'image.resize', 'group=resize deliver=workers'),
        startService('shop', 'publish', 'page.viewed', '1', 'handle', 'mail.send', ''),
    ]);
    await view('fleet');
    await shows('#verdict.good', 'Healthy: 7 services connected');
    publish('shop', 'image.resize', 1, '--count', '100');
    await showAsStalled('resizer');
    services.audit.kill('SIGSTOP');
    await shows('#verdict:not(.good)', '1 service not responding: audit (');
    publish('shop', 'mail.send', 1, '--count', '100');
    publish('shop', 'invoice.due', { error: '<img src=x> is no card' }, '--count', '3');
    await shows('#findings', /\d\d events lost by 1 service: mailer/);
    await shows('#findings', '1 slow service: mailer (mail.send)');
    await shows('#findings', 'Subscriptions have stalled in 1 service: resizer (image.resize)');
    await shows('#findings', '3 dead letters: billing of invoice.* (3)');
    await shows('#findings code', "evbus dead retry --all --type 'invoice.*' --group billing");
    await shows('#fleet-losses tr', /^Subscription backlog full\d+mailer/);
    await fitsAt(400);
    await view('groups');
    await shows('#groups-list tr', /^resizeimage\.resizeStalled/);
    await firstCellsAre('#groups-list', ['resize', 'billing']); // the worse state comes first
    await page.unrouteAll({ behavior: 'wait' });
    await view('types');
    await shows('#types-list tr', /^page\.viewed[\d,]+shop/);
    await shows('#types-list tr', 'billing (group billing)');
    await view('durables');
    await shows('#durables-list tr', /^auditinvoice\.\*/);
    await shows('#durables-list .trend', /^[\d,]{3,}$/); // the lag is above 100, and grows with each page.viewed
    await shows('#leaders-list tr', /Elected<b>cron<\/b> \(/);
    await fitsAt(400);
    await view('dead');
    await shows('#dead-list tr', '<img src=x> is no card');
    await fitsAt(400);
    equal(await page.locator('img, td b:not(.error)').count(), 0);
    await areAccessible('fleet', 'types', 'groups', 'durables', 'dead');
}

async function sortsAndFollowsFindings() {
    const sortBy = (title) => page.locator('#groups-list').getByRole('button', { name: title, exact: true }).click();
    await view('groups');
    await sortBy('Group');
    await firstCellsAre('#groups-list', ['billing', 'resize']);
    await sortBy('Group');
    await firstCellsAre('#groups-list', ['resize', 'billing']);
    await sortBy('Dead letters');
    await firstCellsAre('#groups-list', ['billing', 'resize']);
    equal(await texts('#groups-list [aria-sort=descending]'), ['Dead letters']);
    await view('fleet');
    await page.fill('#services-filter', 'shop');
    await page.click('#findings a:has-text("lost by 1 service")');
    await firstCellsAre('#services', ['mailer']);
    await page.click('#services a:text("Show all services")');
    await shows('#services tr', /^shop/);
}

// The row moves when its service recovers or others get worse, and is refreshed every two seconds.
async function keepsFocusAndDetails() {
    await view('fleet');
    await page.getByRole('button', { name: 'shop' }).focus();
    await page.keyboard.press('Enter');
    await shows('#services .details', 'page.viewed');
    services.audit.kill('SIGCONT');
    await shows('#services tr', /^audit.*OK/);
    await shows('#services .details', 'page.viewed');
    equal(await page.evaluate(() => document.activeElement.textContent), 'shop');
}

async function clickHere(clickCount) {
    await page.mouse.down({ clickCount });
    await page.mouse.up({ clickCount });
}

async function settlesDeadLetters() {
    await view('dead');
    await press(/^invoice\.due/);
    await shows('#dead-list pre', '"dead.group": "billing"');
    await press(/^Drop invoice/);
    await shows('#confirm', /invoice\.due \S+ of group billing is permanently discarded/);
    await page.keyboard.press('Enter'); // the default is to go back
    await press(/^Drop invoice/);
    equal(groupOf('billing').dead, 3);
    await page.click('#confirm-yes');
    await shows('#outcome', 'Dropped invoice.due');
    equal(groupOf('billing').dead, 2);
    await shows('#dead-list tr', /^invoice\.dueLeft the queue/);
    await page.click('#dead-list [aria-expanded=true]');
    await until('the list is updated', async () => await page.locator('#dead-list tbody tr').count() === 2);
    await kill(services.billing);
    await page.getByRole('button', { name: /^Retry invoice/ }).first().hover();
    await clickHere(1);
    await shows('#outcome', 'Retried invoice.due');
    await until('the list is updated', async () => await page.locator('#dead-list tbody tr').count() === 1);
    await page.getByRole('button', { name: /^Retry invoice/ }).hover();
    await clickHere(2); // the rest of a double click must not retry the letter that has moved up
    await press(/^Retry all/);
    await shows('#confirm', /Retry \d dead letters? of group billing \(invoice\.\*\)\?/);
    await page.click('#confirm-yes');
    await shows('#outcome', 'Retried 1 dead letter of group billing');
    equal(groupOf('billing').dead, 0);
}

// Redis still lists the member that was killed.
async function controlsGroups() {
    await view('fleet');
    await shows('#findings', '1 group with a backlog and no live member: billing of invoice.* (backlog 2)');
    await view('groups');
    await shows('#groups-list tr', /^billing.*No live member/);
    await press('Pause group billing');
    await page.click('#confirm-yes');
    await shows('#groups-list tr', 'Paused');
    await press('Purge group billing');
    await shows('#confirm', /Purge group billing \(invoice\.\*\)\?\s+This permanently removes its backlog, now 2 events/);
    await page.click('#confirm-yes');
    await shows('#outcome', 'Purged 2 events');
    await page.route('**/resume', (route) => route.fulfill({ status: 502, body: 'Bad Gateway' }), { times: 1 });
    await press('Resume group billing');
    await shows('#outcome', 'the action may have taken effect');
    complaints.splice(0, 1); // the browser's own, of the status 502
    await press('Resume group billing');
    await shows('#outcome', 'Resumed group billing');
    equal([groupOf('billing').paused, groupOf('billing').waiting], [false, 0]);
    await fitsAt(400);
}

async function cancelsAndRemoves() {
    publish('shop', 'cart.reminder', 1, '--delay', '30m');
    await view('scheduled');
    await press(/^cart\.reminder/); // the pointer pauses the list, but only until the view is left
    await view('groups');
    publish('shop', 'cart.expiry', 1, '--delay', '3d');
    const absent = { type: 'cart.none', id: '01a2b0d9-8a3e-7ec0-a3ab-7cce3182bea9' };
    equal(await call(port, 'fleet/scheduled/cancel', absent), [200, { count: 0 }]);
    await view('scheduled');
    await shows('#scheduled-list tr', /^cart\.expiry.*[23] d/);
    await fitsAt(400);
    await page.selectOption('#scheduled-due', '60');
    await firstCellsAre('#scheduled-list', ['cart.reminder']);
    await shows('#scheduled-list tr', /^cart\.reminder.*(2\d|30) min/);
    await press(/^Cancel cart/);
    await page.click('#confirm-yes');
    await shows('#scheduled-list', 'No scheduled events');
    await page.selectOption('#scheduled-due', '0');
    equal((await call(port, 'fleet/durables/delete', { name: 'audit' }))[0], 502); // it is held
    services.audit.kill('SIGINT');
    await view('durables');
    await press('Remove durable audit');
    await shows('#confirm', 'deletes its checkpoint for invoice.*');
    await page.click('#confirm-yes');
    await shows('#durables-list', 'No durable subscriptions');
}

// The job fails twice. Each wait lasts an hour unless the operator ends it.
async function followsAJobById() {
    // A job that moves during a search is listed twice until the next one.
    const row = (pattern) => shows('#jobs-list tbody tr:only-child', pattern);
    const startWorker = (action) => startService('reports', action, 'report.build', 'group=reports retries=1');
    process.env.EVBUS_GROUP_RETRY_DELAY = '1h';
    await startWorker('error');
    delete process.env.EVBUS_GROUP_RETRY_DELAY;
    publish('shop', 'report.build', 1, '--delay', '1h');
    await view('scheduled');
    const id = await page.locator('#scheduled-list tr', { hasText: 'report.build' }).getByRole('link').textContent();
    await page.fill('#jobs-id', id);
    await page.keyboard.press('Enter');
    await row(/Scheduled.*(5\d min|1 h)/);
    await press(/^Run now report/);
    await page.click('#confirm-yes');
    await row(/Awaiting retryreports.*its handler failed.*s1\d+ (min|h)/);
    await fitsAt(400);
    await press(/^report\.build/);
    await shows('#jobs-list pre', '"data": 1');
    await page.click('#jobs-list .details a');
    await shows('#trace-events li', /^report\.build.*Awaiting retry group reports, 1 attempt, due in .*its handler failed/);
    await fitsAt(400);
    await areAccessible('jobs', 'scheduled', 'trace');
    await page.click('#trace-events a');
    await press(/^report\.build/);
    await press(/^Run now report/);
    await row(/Deadreports.*its handler failed.*s2–Retry/);
    services.reports.kill('SIGINT');
    await services.reports.ended;
    await press(/^Retry report/);
    await row(/Waitingreports/);
    await startWorker('handle');
    await shows('#jobs-list', /^This event is in no group's queue.* report\.build was published at.*may still hold it/);
    await shows('#jobs-list', `"evbus jobs --id ${id}"`);
    await until('the handler has run', async () => (await call(port, 'fleet/services'))[1].services
        .some((one) => one.name === 'reports' && one.subscriptions?.[0]?.handled === 1));
}

async function separatesLettersWithOneId() {
    await startService('twins', 'error', 'twin.job', 'group=twins retries=0');
    ['elder', 'younger'].forEach((data) => publish('shop', 'twin.job', data, '--id', 'twin'));
    await until('both jobs are dead', () => groupOf('twins').dead === 2);
    await page.fill('#jobs-id', 'twin');
    await page.keyboard.press('Enter');
    const rows = page.getByRole('button', { name: /^twin\.job/ });
    await until('both are listed', async () => await rows.count() === 2);
    await rows.first().click();
    await rows.last().click();
    await shows('#jobs-list pre', 'elder');
    await shows('#jobs-list pre', 'younger');
    services.twins.kill('SIGINT');
    await services.twins.ended;
    tool('dead', 'drop', '--all', '--group', 'twins');
}

// The resizer hangs in its first job.
async function listsJobsOfAGroup() {
    const { waiting } = groupOf('resize');
    await view('jobs');
    await page.selectOption('#jobs-group', { label: 'resize (image.resize)' });
    await page.getByRole('link', { name: 'In flight' }).click();
    await shows('#jobs-list tr', /^image\.resize.*resizer \(/);
    await until('a running job has no actions', async () => await page.locator('#jobs-list .actions button').count() === 0);
    await page.getByRole('link', { name: /^Waiting/ }).click();
    await press(/^Remove image\.resize/);
    await page.click('#confirm-yes');
    await shows('#outcome', 'Removed image.resize');
    equal(groupOf('resize').waiting, waiting - 1);
}

// More events than one response holds lie between the first and the last.
async function searchesBeyondTheList() {
    publish('shop', 'bulk.first', 1, '--delay', '10m');
    publish('shop', 'bulk.other', 1, '--delay', '1d', '--count', '1000');
    await view('scheduled');
    await shows('#scheduled-list tbody tr:first-child', /^bulk\.first/);
    await shows('#scheduled-list', 'The first 100 are listed');
    await page.fill('#scheduled-filter', 'EXPIRY');
    await firstCellsAre('#scheduled-list', ['cart.expiry']);
    await view('groups');
}

// The large letter is the newest one, so the retry's `until` excludes it.
async function tellsOfLargeEvents() {
    const [first, other] = [page, freePort()];
    const apart = ['--set', 'key.prefix=large:'];
    const member = start(built('evbus'), 'sub', ...apart, '--group', 'resize', '--retries', '0', '--exec', 'exit 1', 'image');
    const narrow = await startGuarded(other, ...apart, '--set', 'event.max.bytes=64');
    await until('the group exists', () => tool('groups', '--json', ...apart).includes('resize'));
    for (const [id, data] of [['small', 1], ['large', 'a'.repeat(100000)]]) {
        publish('shop', 'image', data, '--id', id, ...apart);
        await until('the job has failed', () => tool('dead', 'list', '--json', ...apart).includes(`"${id}"`));
    }
    await kill(member);
    publish('shop', 'video', 'a'.repeat(100000), '--id', 'no-job', ...apart);

    await open(other, '/#jobs?id=no-job');
    await shows('#jobs-list', /No job has this id\..*1 event was left out/);
    await view('dead');
    await press(/^Retry all/);
    await page.click('#confirm-yes');
    await shows('#outcome', /Retried 1 dead letter.*1 event was left out/);
    await page.context().close();
    await kill(narrow);
    hosts.delete(`127.0.0.1:${other}`);
    page = first;
}

// Runs a step on a page and a gateway of its own. `step` gets the options that select their keys, and the port.
async function runApart(name, step) {
    const [first, other] = [page, freePort()];
    const keys = ['--set', `key.prefix=${name}:`];
    const own = await startGuarded(other, ...keys);
    await until('Redis is connected', async () => (await call(other, 'fleet/groups'))[0] === 200);
    await open(other);
    await step(keys, other);
    await page.context().close();
    await kill(own);
    hosts.delete(`127.0.0.1:${other}`);
    page = first;
}

// The suspended process stays connected, and its lease expires.
const sparesABlockedDurable = () => runApart('blocked', async (keys) => {
    const ledger = start('env', 'EVBUS_KEY_PREFIX=blocked:', 'EVBUS_LEASE_TTL=3s', built('beside/service'),
        'handle', 'order.placed', 'durable=ledger');
    await until('ledger is ready', () => ledger.log.includes('ready'));
    await until('the name is held', () => JSON.parse(tool('durables', '--json', ...keys))[0]?.holder);
    ledger.kill('SIGSTOP');
    publish('shop', 'order.placed', 1, '--count', '3', ...keys);
    publish('shop', 'page.clicked', 1, '--count', '50', ...keys);
    await shows('#findings', '1 service not responding');
    await shows('#findings li', /1 durable without a holder: ledger \(up to \d+ events and .*may be blocked/);
    equal(await texts('#findings code'), []);
    await view('durables');
    await shows('#durables-list tr', /^ledgerorder\.placedNo holder/);
    await shows('#durables-list th', 'Lag (events, all types)');
    await press('Remove durable ledger');
    await shows('#confirm', 'one may still use this name');
    await page.keyboard.press('Enter');
    await kill(ledger);
    await view('fleet');
    await shows('#findings code', 'evbus durables delete ledger');
});

const refreshesExpandedJobs = () => runApart('expanded', async (keys) => {
    const startMember = () =>
        start('env', 'EVBUS_KEY_PREFIX=expanded:', built('beside/service'), 'handle', 'mail.send', 'group=mailers');
    const stop = (child) => child.kill('SIGINT') && child.ended;
    let member = startMember();
    await until('the group exists', () => member.log.includes('ready'));
    for (const [id, hash] of [['by-id', '#jobs?id=by-id'], ['listed', '#jobs?state=waiting']]) {
        await stop(member);
        publish('shop', 'mail.send', 1, '--id', id, ...keys);
        await page.evaluate((text) => { location.hash = text; }, hash);
        await press(/^mail\.send/);
        await shows('#jobs-list pre', id);
        if (id === 'listed') {
            await page.hover('#jobs-list pre');
            await shows('#jobs-list', 'Paused until you leave the list');
        }
        await page.mouse.move(0, 0);
        member = startMember();
        await until('the member runs', () => member.log.includes('ready'));
        await shows('#jobs-list', id === 'listed' ? 'No waiting jobs' : "This event is in no group's queue");
        await shows('#jobs-list tr', /^mail\.send.*Left the queue/);
        await shows('#jobs-list .details', new RegExp(`has left the queue.*"${id}"`, 's'));
        equal(await texts('#jobs-list .actions button'), []);
        await fitsAt(400);
        await press(/^mail\.send/);
        await page.locator('#jobs-list table').waitFor({ state: 'detached' });
    }
    await stop(member);
});

const datesAnEventThatRanEarly = () => runApart('early', async (keys) => {
    const fact = (name) => page.locator('#jobs-list .facts div', { hasText: name }).locator('dd').textContent();
    const member = start('env', 'EVBUS_KEY_PREFIX=early:', built('beside/service'), 'hang', 'remind', 'group=r deliver=workers');
    await until('the group exists', () => member.log.includes('ready'));
    publish('shop', 'remind', 1, '--delay', '3h', '--id', 'early', '--correlation', 'flow', ...keys);
    await go('#trace?id=flow');
    await shows('#trace-events time', /^due at /);
    const due = (await texts('#trace-events time'))[0].replace('due at ', '');
    await go('#jobs?id=early');
    await press(/^remind/);
    await press(/^Run now remind/);
    await page.click('#confirm-yes');
    equal(await fact('Was due at'), due); // the row is still expanded
    equal(await fact('Published at') === due, false);
    publish('shop', 'reminded', 1, '--correlation', 'flow', ...keys);
    await go('#trace?id=flow');
    await shows('#trace-events li:first-child', `+0 ms (was due at ${due})`);
    await shows('#trace-events li:last-child time', /^\+[\d.,]+ m?(s|in)/);
    await view('events');
    await search('remind', '1h');
    await shows('#history-events time', `(was due at ${due})`);
    await kill(member);
    publish('shop', 'note', 1, '--delay', '3h', '--id', 'no-job', ...keys);
    await go('#jobs?id=no-job');
    await press(/^Run now note/);
    await page.click('#confirm-yes');
    await shows('#jobs-list', /note was published at [^(]+\(was due at /);
});

/** @type {(prefix: string, name: string, ...words: string[]) => Promise<any>} A service for runApart(). */
async function startApart(prefix, name, ...words) {
    const child = start('env', `EVBUS_KEY_PREFIX=${prefix}:`, `EVBUS_BUS_NAME=${name}`, built('beside/service'), ...words);
    await until(`${name} is ready`, () => child.log.includes('ready'));
    return child;
}

// No position says when these events were published. Only the first has a job.
const datesAnUnstoredEventThatRanEarly = () => runApart('unstored', async (keys) => {
    const member = await startApart('unstored', 'reminder', 'hang', 'remind', 'group=r deliver=workers');
    await view('events');
    await shows('#live-what', 'New events of > appear here');
    for (const type of ['remind', 'note']) {
        publish('shop', type, 1, '--delay', '3h', '--id', type, '--correlation', 'flow',
            '--set', `history.exclude=${type}`, ...keys);
        await go(`#jobs?id=${type}`);
        await press(`Run now ${type}`);
        await page.click('#confirm-yes');
        await shows('#outcome', `Published ${type}`);
    }
    await go('#jobs?id=remind');
    await press(/^remind/);
    await shows('#jobs-list .facts div', /^Was due at/);
    await shows('#jobs-list td[data-label=Age]', /^[3-9] s|\d\d s/);
    publish('shop', 'reminded', 1, '--correlation', 'flow', ...keys);
    await go('#trace?id=flow');
    await shows('#trace-events li:first-child', /^remind shop \+0 ms \(was due at /);
    await shows('#trace-events li', /^reminded shop \+[\d.,]+ m?(s|in)/);
    await shows('#trace-events li', /^note shop published early \(was due at /);
    const [due] = (await texts('#trace-events time'))[0].match(/[\d:]+(?=\)$)/);
    equal((await texts('#trace-what'))[0].includes(due), false);
    await view('events');
    await page.mouse.move(0, 0);
    await shows('#live-events li', /^[^(]+\d\d \(was due at [^)]+\)note/);
    await page.route('**/history?*', (route) =>
        route.continue({ url: route.request().url().replace('order=position', 'source=local') }));
    await search('note', 'all'); // as in an outage
    await shows('#history-events time', /^early \(was due at /);
    await shows('#history-what', /^1 event\.$/);
    await fitsAt(400);
    await kill(member);
});

// Each subscription fetches only a part of these events.
const showsTheLagOfADurable = () => runApart('behind', async (keys) => {
    const stuck = await Promise.all(['ledger', 'mirror'].map((name) =>
        startApart('behind', name, 'hang', 'order.placed', `durable=${name} deliver=workers`)));
    publish('shop', 'order.placed', 1, '--count', '3000', ...keys);
    await shows('#services tr', /^ledger.*≤ 3,000/);
    await shows('#services tr', /^mirror.*≤ 3,000/);
    await shows('#totals .chart', /^Backlog≤ 3,000/);
    await press(/^ledger/);
    await shows('#services .details tr', /^order\.placed.*≤ 3,000/);
    await Promise.all(stuck.map(kill));
});

const showsWhatAStoppedDurableKeeps = () => runApart('stopped', async (keys) => {
    const ledger = await startApart('stopped', 'ledger', 'handle', 'order.placed', 'durable=ledger');
    ledger.kill('SIGINT');
    await ledger.ended;
    publish('shop', 'page.clicked', 'a'.repeat(50000), '--count', '60', ...keys);
    await shows('#findings li', /without a holder: ledger \(no backlog; keeps about [\d.]+ MiB of the history\)/);
    publish('shop', 'order.placed', 1, ...keys);
    await shows('#findings li', /ledger \(up to 61 events and \d.* behind; keeps about [\d.]+ MiB of the history\)/);
    await shows('#totals .chart', /^Backlog≤ 61/);
});

const findsBackslashesAndQuotes = () => runApart('escapes', async (keys) => {
    const values = ['C:\\temp', 'say "hi"'];
    const worker = await startApart('escapes', 'worker', 'fail', 'job.*', 'group=jobs');
    await view('events');
    await page.fill('#live-filter [name=type]', 'job.*');
    await page.keyboard.press('Enter');
    await shows('#live-what', 'New events of job.* appear here');
    values.forEach((error, i) => publish('shop', `job.${i}`, { error }, '--correlation', error, ...keys));
    await shows('#live-events li', 'job.1');
    const lists = (list, type) => until(`${list} has only ${type}`, async () => String(await texts(`${list} strong`)) === type);
    for (const [i, value] of values.entries()) {
        await view('events');
        for (const text of [value, JSON.stringify({ error: value })]) { // the list shows the second form
            await page.fill('#live-filter [name=text]', text);
            await page.keyboard.press('Enter');
            await lists('#live-events', `job.${i}`);
        }
        await page.fill('#search [name=type]', 'job.*');
        await page.fill('#search [name=correlation]', value);
        await page.keyboard.press('Enter');
        await lists('#history-events', `job.${i}`);
        await view('dead');
        await page.fill('#dead-filter', value);
        await firstCellsAre('#dead-list', [`job.${i}`]);
    }
    await kill(worker);
});

const completesDatesAndReasons = () => runApart('long', async (keys) => {
    const worker = await startApart('long', 'worker', 'fail', 'job.*', 'group=jobs');
    publish('shop', 'licence.expiry', 1, '--delay', '400d', ...keys);
    await view('scheduled');
    await shows('#scheduled-list td[data-label="Due at"]', /^\d\d? \w+ 2\d{3} \d\d:\d\d:\d\d$/);
    await fitsAt(400);
    await view('events');
    await search('licence.*', '3 Feb 2020 10:00:00');
    await shows('#history-what', 'No events found.');

    publish('shop', 'job.long', { error: `${'word '.repeat(60)}end` }, ...keys);
    publish('shop', 'job.longer', { error: 'text '.repeat(200) }, ...keys);
    await view('dead');
    await page.locator('#dead-reasons').getByRole('button', { name: /^word .* …$/ }).click();
    await shows('#dead-reasons .details', /^(word ){60}end$/);
    await press(/^job\.longer/);
    await shows('#dead-list .facts dd', /^text .*\.\.\.$/);
    await fitsAt(400);

    process.env.EVBUS_GROUP_RETRY_DELAY = '10m'; // a wait that long counts as a stall
    const ledger = await startApart('long', 'ledger', 'nack', 'entry', 'durable=books retries=forever');
    delete process.env.EVBUS_GROUP_RETRY_DELAY;
    publish('shop', 'entry', { error: 'text '.repeat(200) }, ...keys);
    await view('durables');
    await shows('#durables-list .details', /has failed \d+ times?: text [tex ]+\.\.\./);
    await Promise.all([worker, ledger].map(kill));
});

// The proxy keeps its connections open, but passes nothing on those of WebSockets.
const reconnectsASilentLiveList = () => runApart('silent', async (keys, back) => {
    const pairs = [];
    let isSilent = false;
    const proxy = createServer((socket) => socket.on('error', () => {}).once('data', (head) => {
        const isLive = /^GET \/(ws|events)/.test(head);
        const upstream = connect(back, '127.0.0.1').on('error', () => socket.destroy());
        pairs.push({ isLive, ends: [socket, upstream] });
        if (isLive && isSilent)
            return;
        upstream.write(head);
        socket.pipe(upstream).pipe(socket);
    }));
    const live = () => pairs.filter(({ isLive }) => isLive);
    await new Promise((resolve) => proxy.listen(0, '127.0.0.1', resolve));
    let pongs = 0;
    page.on('websocket', (socket) => socket.on('framereceived', ({ payload }) => { pongs += payload.includes('"pong"'); }));
    await page.goto(`http://127.0.0.1:${proxy.address().port}/#events`);
    await until('a quiet connection answers pings', () => pongs >= 3);
    equal(live().length, 1);

    isSilent = true;
    live()[0].ends.forEach((end) => end.unpipe());
    publish('shop', 'order.missed', 1, ...keys);
    await shows('#live-events li.gap', /^Disconnected at \d\d:\d\d:\d\d: events may be missing here/);
    await until('the next attempt is silent too', () => live().length > 1);
    isSilent = false;
    await shows('#live-what', 'New events of > appear here');
    publish('shop', 'order.after', 1, ...keys);
    await shows('#live-events li:first-child', 'order.after');
    equal(await page.locator('#live-events li').count(), 2);
    await page.goto(`http://127.0.0.1:${back}/`);
    pairs.forEach(({ ends }) => ends.forEach((end) => end.destroy()));
    hosts.delete(`127.0.0.1:${proxy.address().port}`);
    proxy.close();
});

const reportsAFailedTrace = () => runApart('trace', async (keys) => {
    const trace = (id) => page.evaluate((text) => { location.hash = `#trace?id=${text}`; }, id);
    const answerWith = (answer) => page.route('**/api/events/trace?*', (route) => route.fulfill(answer));
    publish('shop', 'order.placed', 1, '--correlation', 'known', ...keys);
    await trace('unknown');
    await shows('#trace-what', 'No event or job was found');
    await trace('known');
    await shows('#trace-what', '1 event of 1 service');
    await answerWith({ body: 'no JSON' });
    await shows('#trace-what', /^The lookup failed\. This is the result of \d\d:/);
    await trace('unknown');
    await shows('#trace-what', 'The lookup failed, so');
    await answerWith({ json: { steps: [], metadata: { redisAvailable: true, jobsError: 'refused' } } });
    await shows('#trace-what', 'The lookup was incomplete, so');
});

async function limitsTokens() {
    const file = join(folder, 'limited');
    const other = freePort();
    const as = (name, path, body) => call(other, `fleet/${path}`, body, { Authorization: `Bearer ${name}-${TOKEN}` });
    writeFileSync(file, `user-${TOKEN} publish,read,history\nadmin-${TOKEN} admin\nmail-${TOKEN} admin,history mail.>\n`);
    const [guarded] = await Promise.all([startGateway(other, '--tokens', file),
        startService('billing', 'fail', 'invoice.*', 'group=billing', 'fail', 'invoice.due', 'group=billing')]);
    publish('shop', 'invoice.due', 'secret');
    publish('shop', 'invoice.later', 'secret', '--delay', '1h');
    await until('both groups failed', () => tool('dead', 'list', '--json').trim().split('\n').length === 2);
    const [{ id }] = (await as('admin', 'dead'))[1].events;
    const group = { type: 'invoice.*', group: 'billing' };
    equal(JSON.stringify(await as('admin', `dead?id=${id}`)).includes('secret'), false);
    equal(/secret|correlation/.test(JSON.stringify(await as('admin', 'jobs?state=dead'))), false);
    equal([(await as('admin', 'jobs?data=yes'))[0], (await as('admin', 'jobs?correlation=x'))[0]], [403, 403]);
    for (const path of ['services', 'groups', 'durables', 'jobs?state=dead&data=yes', 'dead', `dead?id=${id}`, 'scheduled']) {
        const [status, answer] = await as('mail', path);
        equal([path, status, /invoice|billing|cron|page\./.test(JSON.stringify(answer))], [path, 200, false]);
        equal((await as('user', path))[0], 403);
    }
    equal((await as('mail', 'services'))[1].limited, true);
    const actions = { 'groups/pause': group, 'groups/resume': group, 'groups/purge': group, 'dead/retry': group,
        'dead/drop': group, 'scheduled/cancel': { type: 'invoice.later', id }, 'durables/delete': { name: 'audit' } };
    for (const [path, body] of Object.entries(actions)) {
        const answers = [await as('mail', path, body), await as('user', path, body), await as('admin', path),
            await call(port, `fleet/${path}`, body, { ...OPERATOR, Origin: 'https://other.example' }),
            await as('admin', path, {}), await as('admin', path, { ...body, since: '1h' })];
        equal([path, ...answers.map(([status]) => status)], [path, 403, 403, 405, 403, 400, 400]);
    }
    equal((await as('mail', 'dead?limit=1'))[1], { events: [], more: false });
    equal((await as('admin', 'dead?limit=1'))[1].more, true);
    for (const type of ['invoice.*', 'invoice.due']) { // the newest letter belongs to only one of them
        const [, { events, more }] = await as('admin', `dead?limit=1&group=billing&type=${type}`);
        equal([type, events.length, more], [type, 1, false]);
    }
    equal((await as('mail', 'dead/drop', { id }))[1].count, 0);
    equal((await as('admin', 'dead/drop', group))[1].count, 1); // not that of the other group of this name

    const first = page;
    await open(other, '/', `mail-${TOKEN}`);
    await shows('#findings', 'The token covers only some event types');
    await page.click('#to-gateway');
    await shows('#redis', /Redis is connected.*need a token for all event types/s);
    equal(await page.isVisible('#figures'), false);
    await page.context().close();
    hosts.delete(`127.0.0.1:${other}`);
    page = first;
    await kill(guarded);
}

async function offersNoActionsWithoutTokens() {
    const [first, other] = [page, freePort()];
    const unguarded = await startGateway(other);
    await open(other, '/#groups');
    await shows('#groups-list', 'billing');
    await shows('#read-only', 'start the gateway with');
    equal(await texts('#groups-list .actions'), []);
    await page.context().close();
    await kill(unguarded);
    hosts.delete(`127.0.0.1:${other}`);
    page = first;
    equal(await page.locator('#read-only').evaluate((note) => note.hidden), true);
}

// The handler rejects each job and returns 0.
async function flagsAFailingGroup() {
    publish('shop', 'invoice.sent', 1, '--count', '5');
    await view('fleet');
    await shows('#findings', /Jobs are failing in 1 group: billing of invoice\.\* \(last failure \d+ s ago\)/);
    await shows('#findings', /billing of invoice\.\* \(last failure ([2-9]|\d\d) s ago\)/);
    equal(await page.locator('#findings li', { hasText: /Handlers are failing.*billing/ }).count(), 0);
    await page.click('#findings a:has-text("Jobs are failing")');
    await firstCellsAre('#groups-list', ['billing']);
    await shows('#groups-list tr', /^billinginvoice\.\*.*Failing/);
}

const runCommand = (command) => execFileSync('sh', ['-c', command],
    { stdio: 'pipe', env: { ...process.env, PATH: `${built('')}${delimiter}${process.env.PATH}` } }).toString();

// Runs the last command of a finding.
async function followRemedy(finding, ...options) {
    const command = await page.locator('#findings li', { hasText: finding }).locator('code').last().textContent();
    runCommand([command, ...options].join(' '));
    await page.locator('#findings li', { hasText: finding }).waitFor({ state: 'detached' });
}

async function curesFindings() {
    await startService('retired', 'handle', 'old.>', 'group=billing', 'handle', 'old.>', 'durable=old',
        'handle', 'old.>', 'leader=old');
    tool('groups', 'pause', 'old.>', 'billing');
    services.retired.kill('SIGINT');
    await services.retired.ended;
    publish('shop', 'old.job', 1);
    tool('groups', 'limit', 'old.>', 'billing', '1');
    await view('fleet');
    await followRemedy('1 group paused: billing of old.>');
    await followRemedy('at the backlog limit: billing of old.>');
    await followRemedy('no live member: billing of old.>', '--yes');
    await followRemedy('without a holder: old', '--yes');
    await followRemedy('without a leader: old', '--yes');
}

async function skipsAStalledEvent() {
    services.ledger = start('env', 'EVBUS_BUS_NAME=ledger', 'EVBUS_GROUP_RETRY_DELAY=10m', built('beside/service'),
        'handle', 'entry.>', 'durable=mirror', 'nack', 'entry.>', 'durable=books retries=forever',
        'nack', 'entry.*', 'durable=totals retries=forever');
    await until('ledger is ready', () => services.ledger.log.includes('ready'));
    publish('shop', 'entry.made', 1, "--id=-it's 1");
    await view('durables');
    await shows('#durables-list tr', /^booksentry\.>Stalled/);
    await shows('#durables-list tr', /^mirrorentry\.>Running/);
    for (const name of ['books', 'totals']) {
        await shows('#durables-list .details',
            new RegExp(`event -it's 1 of type entry.made has failed 1 time: no stock;.*first save.*skip -- ${name} `));
    }
    await fitsAt(400);
    await areAccessible('durables');
    const [save, skip] = (await texts('#durables-list code')).slice(-2);
    equal(JSON.parse(runCommand(save)).eventId, "-it's 1");
    runCommand(skip);
    await shows('#durables-list tr', /^totalsentry\.\*Running/);
    await view('fleet');
    await shows('#findings code', 'evbus durables skip -- books ');
    await followRemedy('is held up by a retry');
}

async function reportsARefusedEvent() {
    await startService('printer', 'hang', 'print.page', 'group=printer deliver=workers');
    tool('groups', 'limit', 'print.page', 'printer', '1');
    await view('events');
    await page.fill('#event [name=type]', 'print.page');
    await page.click('#event button');
    await shows('#publish-what', 'Published print.page at');
    await page.click('#event button');
    await shows('#publish-what.error', /^Failed: .*limit/);
    await until('the browser logs the status', () => complaints.at(-1)?.includes('status of 429'));
    complaints.pop();
}

async function answersBeforeItStops() {
    const other = freePort();
    const stopping = await startGuarded(other);
    await until('Redis is connected', async () => (await call(other, 'fleet/groups'))[0] === 200);
    const metrics = async () => (await fetch(`http://127.0.0.1:${other}/metrics`, { headers: OPERATOR })).text();
    const requests = async () => Number(/^\w*http_requests\S* (\d+)/m.exec(await metrics())[1]);
    let own = await requests();
    redis.kill('SIGSTOP');
    const answer = call(other, 'fleet/groups/pause', { type: 'invoice.*', group: 'billing' }).catch(String);
    await until('the request has arrived', async () => await requests() > ++own);
    stopping.kill('SIGTERM');
    await until('it refuses new requests', () => call(other, 'stats').then(([status]) => status === 503, () => true));
    redis.kill('SIGCONT');
    equal(await answer, [200, { count: 1 }]);
    await stopping.ended;
}

// Redis counts the scans for durables.
async function sharesQueries() {
    const cli = (...words) => execFileSync('redis-cli', ['-p', String(redisPort), ...words]).toString();
    const scans = () => Number(/cmdstat_scan:calls=(\d+)/.exec(cli('info', 'commandstats'))[1]);
    const other = freePort();
    await page.context().close();
    const unused = await startGateway(other);
    const before = scans();
    await Promise.all(Array.from({ length: 40 }, () => call(other, 'fleet/durables')));
    equal(scans() - before < 20, true);
    await Promise.all([unused, ...Object.values(services)].map(kill));
    await open(port);
    await view('events');
    await shows('#live-what', 'New events of > appear here');
    await page.fill('#event [name=type]', 'order.created');
}

// ---- outages and tokens ----

async function tellsOfAnOutage() {
    equal(complaints.filter((text) => text.includes('status of 504')), []);
    await kill(redis);
    await shows('#redis.bad h2', /^Redis is unreachable since \d\d:\d\d:\d\d$/);
    await shows('#verdict', 'Fleet state unknown');
    await shows('#redis-next', `Start Redis at 127.0.0.1:${redisPort}, or check the network (Connection refused).`);
    await shows('#redis-next', /next attempt in [12] s/);
    await page.click('#event button');
    await shows('#redis-detail', /^The outbox holds 1 event of at most 300,000\. (?!The oldest expires)/);
    await shows('#redis-detail', 'The buffered event is sent when Redis is back');
    await shows('#publish-what', /^Publishing|^Buffered/);
    await search('not.there', 'all');
    await shows('#history-what', /^Without Redis, only events in this gateway's memory .* back to \d\d:\d\d:\d\d\. No event/);
    await fitsAt(400);
    await view('groups');
    await shows('#groups-list', 'Not available: ');
    await page.evaluate("location.hash = '#trace?id=not-in-memory'");
    await shows('#trace-what', 'The lookup failed, so');
    await view('gateway');
    redis = startRedis(redisPort);
    await shows('#redis h2', 'Redis is connected');
    await shows('#redis-detail', 'It was unreachable for');
    await view('events');
}

// Queries that Redis had not answered when it was killed get the status 504.
const isQuiet = () => equal(complaints.filter((text) => !/status of 50[34]/.test(text)), []);

async function comesBackByItself() {
    await kill(gateway);
    await shows('#cut', 'The gateway has been unreachable since');
    await shows('#verdict', 'Fleet state unknown');
    gateway = await startGuarded(port);
    await page.locator('#cut').waitFor({ state: 'hidden' });
    await shows('#live-what', 'New events of > appear here');
    await page.mouse.move(0, 0);
    publish('shop', 'order.after', 1);
    await shows('#live-events li:first-child', 'order.after');
    await shows('#live-events li.gap', /^Disconnected at \d\d:\d\d:\d\d: events may be missing here/);
    equal(await page.locator('#live-events li.gap').count(), 1);
    await fitsAt(400);
}

async function tellsWhatIsLost() {
    const other = freePort();
    const small = await startGateway(other, '--set', 'outbox.events=2', '--set', 'outbox.full=drop-oldest');
    await open(other);
    await shows('#verdict.good', 'Healthy');
    await view('events');
    await kill(redis);
    await shows('#redis h2', 'Redis is unreachable');
    for (let i = 0; i < 5; i++)
        equal((await call(other, 'api/events/publish', { type: 'order.lost' }))[0], 201);
    await shows('#redis h2', /since \d\d:\d\d:\d\d\. Events are being lost now\.$/);
    await shows('#redis-detail', /full \(2 of 2\): for each new event, the oldest one is lost\. Lost: 3 events since \d\d:/);
    await view('gateway');
    await shows('#losses', 'restore Redis first; then, for longer outages, raise outbox.events (now 2)');
    redis = startRedis(redisPort);
    await shows('#redis h2', 'Redis is connected');
    await shows('#verdict.bad', '3 events lost by 1 service');
    await kill(small);
    await page.context().close();
    hosts.delete(`127.0.0.1:${other}`);
}

/**
 * Runs a step on a page, a gateway and a Redis of its own, with a token that lacks the scope admin.
 * @type {(step: (store: { stop: () => Promise<void>, start: () => void }) => Promise<void>) => Promise<void>}
 */
async function runWithoutAdmin(step) {
    const [other, storePort] = [freePort(), freePort()];
    const file = join(folder, 'no-admin');
    let store = startRedis(storePort);
    writeFileSync(file, `${TOKEN} read,publish,history\n`);
    const own = await startGateway(other, '--tokens', file, '--url', `redis://127.0.0.1:${storePort}`,
        '--set', 'publish.dedup=10m');
    await until('Redis is connected', async () => (await call(other, 'health/ready'))[1].checks.eventBus.connected);
    await open(other, '/#events', TOKEN);
    await shows('#live-what', 'New events of > appear here');
    await step({ stop: () => kill(store), start: () => { store = startRedis(storePort); } });
    await page.context().close();
    await Promise.all([own, store].map(kill));
    hosts.delete(`127.0.0.1:${other}`);
}

const showsAnOutageWithoutAdmin = () => runWithoutAdmin(async (store) => {
    await view('fleet');
    await shows('.note', 'the token lacks the scope "admin"');
    await view('events');
    equal(await page.locator('main > .note').filter({ visible: true }).allTextContents(), []);
    equal(await page.title(), 'evbus');
    await store.stop();
    await shows('#redis.bad h2', 'Redis is unreachable');
    equal((await page.innerText('main')).includes('admin'), false);
    store.start();
    await page.locator('#redis').waitFor({ state: 'hidden' });
    await page.click('#to-gateway');
    await shows('#redis', 'Redis is connected');
    await press('Use another token');
    await shows('#token-why', 'the token lacks the scope "admin"');
});

const publishesOnceInAnOutage = () => runWithoutAdmin(async (store) => {
    const ids = [];
    page.on('request', (request) => request.method() === 'POST' && ids.push(new URL(request.url()).searchParams.get('eventId')));
    await page.fill('#event [name=type]', 'order.first');
    await page.keyboard.press('Enter');
    await shows('#publish-what', 'Published order.first at');
    equal(await page.evaluate(() => document.activeElement.id), 'publish-what');
    await page.keyboard.press('Enter');
    await page.click('#event button'); // a deliberate repetition is another event
    await until('both are listed', async () => (await texts('#live-events strong')).length >= 2);
    await shows('#publish-what', `Id: ${ids.at(-1)}`);
    equal([ids.length, new Set(ids).size], [2, 2]);
    equal(/^[\da-f]{8}-[\da-f]{4}-7[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/.test(ids[0]), true);

    await store.stop();
    await page.fill('#event [name=type]', 'order.buffered');
    await page.keyboard.press('Enter');
    equal(await page.locator('#event :enabled').count(), 0);
    await shows('#publish-what:not(.error)', /^Buffered order\.buffered at .*unless it stops first/);
    await fitsAt(400);
    await page.route('**/publish?*', (route) => route.abort(), { times: 1 });
    await page.click('#event button');
    await shows('#publish-what.error', /^No confirmation: .* may still be stored/);
    await page.click('#event button');
    store.start();
    await shows('#publish-what', /^(Published|Buffered) order\.buffered/);
    equal(ids.slice(2), Array(3).fill(ids[2]));
    await page.locator('#redis').waitFor({ state: 'hidden' });
    await until('one event is stored', async () => {
        await search('order.buffered', 'all');
        await shows('#history-what', /event/);
        return (await texts('#history-what'))[0].startsWith('1 event,');
    });

    await page.route('**/publish?*', (route) => route.abort(), { times: 1 });
    await page.click('#event button');
    await shows('#publish-what.error', 'No confirmation');
    await page.fill('#event [name=data]', '2'); // a changed event must not pass for a duplicate
    await page.click('#event button');
    await shows('#publish-what', 'Published order.buffered at');
    equal(ids.at(-1) === ids.at(-2), false);
});

async function publishesWithoutRedis() {
    const other = freePort();
    const alone = await startGateway(other, '--set', 'bus.mode=local-only');
    await open(other, '/#events');
    await page.fill('#event [name=type]', 'order.local');
    await page.click('#event button');
    await shows('#publish-what', /^Published order\.local .* to clients of this gateway only/);
    await page.context().close();
    await kill(alone);
    hosts.delete(`127.0.0.1:${other}`);
}

async function asksForAToken() {
    const file = join(folder, 'tokens');
    const other = freePort();
    writeFileSync(file, `${TOKEN} publish,read,history,admin\n`);
    await startGateway(other, '--tokens', file);
    await open(other);
    await shows('#token', 'The gateway requires a token');
    await page.keyboard.type('wrong');
    await page.keyboard.press('Enter');
    await shows('#token-why', 'the token is not known');
    await page.keyboard.type(TOKEN);
    await page.keyboard.press('Enter');
    await shows('#services', 'evbus-gateway');
    await view('events');
    await shows('#live-what', 'New events of > appear here');
    equal(await page.evaluate(() => [document.cookie, localStorage.length, sessionStorage.length]), ['', 0, 1]);
    await page.context().close();
    hosts.delete(`127.0.0.1:${other}`);
}

// A reverse proxy that serves the gateway under /bus/ and nothing else.
async function worksUnderASubPath() {
    const outside = [];
    const inner = ({ url }) => (url.startsWith('/bus/') ? url.slice('/bus'.length) : outside.push(url) && '/none');
    const proxy = createHttpServer((request, response) => request.pipe(
        forward({ host: '127.0.0.1', port, path: inner(request), method: request.method, headers: request.headers, agent: false },
            (answer) => answer.pipe(response.writeHead(answer.statusCode, answer.headers)))));
    proxy.on('upgrade', (request, socket) => {
        const head = Object.entries(request.headers).map(([name, value]) => `${name}: ${value}\r\n`).join('');
        const upstream = connect(port, '127.0.0.1').on('error', () => socket.destroy());
        upstream.write(`GET ${inner(request)} HTTP/1.1\r\n${head}\r\n`);
        socket.on('error', () => upstream.destroy()).pipe(upstream).pipe(socket);
    });
    await new Promise((resolve) => proxy.listen(0, '127.0.0.1', resolve));
    await open(proxy.address().port, '/bus/', TOKEN);
    await shows('#services', 'evbus-gateway');
    await view('events');
    await shows('#live-what', 'New events of > appear here');
    await page.fill('#event [name=type]', 'order.proxied');
    await page.click('#event button');
    await shows('#live-events li', 'order.proxied');
    await search('order.proxied', '1h');
    await shows('#history-what', /^1 event/);
    equal(outside, []);
    await page.context().close();
    hosts.delete(`127.0.0.1:${proxy.address().port}`);
}

const asksNoOtherHost = () => equal([...hosts], [`127.0.0.1:${port}`]);

// ---- all ----

// nginx with examples/deploy/nginx.conf, without TLS and therefore without HTTP/2.
async function startNginx(front, back) {
    const site = readFileSync('examples/deploy/nginx.conf', 'utf8').replace(/^ *ssl_.*/gm, '')
        .replace('443 ssl http2', `127.0.0.1:${front}`).replace('127.0.0.1:8080', `127.0.0.1:${back}`)
        .replace('Host bus.example.com', `Host 127.0.0.1:${front}`).replaceAll('/var/log/nginx', folder);
    const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path temp;`);
    writeFileSync(join(folder, 'nginx.conf'),
        `daemon off; master_process off; pid nginx.pid; events {}
         http { access_log off; ${paths.join(' ')}\n${site} }`);
    const child = start(findProgram('nginx'), '-e', 'stderr', '-p', folder, '-c', 'nginx.conf');
    await until('nginx listens', () => call(front, 'bus/health/live').then(([status]) => status === 200, () => false));
    return child;
}

// The browser has no event yet when it is disconnected, and the history of this step's own Redis is empty. The browser
// then finds the gateway full, draining and down.
async function eventSourceResumes() {
    const [front, back, store] = [freePort(), freePort(), freePort()];
    const server = startRedis(store);
    const own = ['--url', `redis://127.0.0.1:${store}`];
    const send = (number) => publish('shop', `n.${number}`, number, ...own);
    const tab = await browser.newPage();
    let streams = await startGateway(back, '--clients', '1', '--drain', '600', ...own);
    let nginx = await startNginx(front, back);
    await tab.goto(`http://127.0.0.1:${front}/bus/health/live`);
    const network = await tab.context().newCDPSession(tab);
    let hasData = false;
    await network.send('Network.enable');
    let stream; // the browser also requests an icon
    network.on('Network.responseReceived', ({ type, requestId }) => { stream = type === 'EventSource' ? requestId : stream; });
    network.on('Network.dataReceived', ({ requestId }) => { hasData ||= requestId === stream; });
    await tab.evaluate(() => {
        const source = new window.EventSource('../events?type=n.*');
        window.seen = [];
        source.onopen = () => { window.reason = 'none'; };
        source.onerror = () => { window.ended = source.readyState === source.CLOSED ? 'for good' : window.reason; };
        source.onmessage = ({ data }) => window.seen.push(JSON.parse(data).data);
        source.addEventListener('closing', ({ data }) => { window.reason = JSON.parse(data).reason; });
        source.addEventListener('gap', () => window.seen.push('gap'));
    });
    const ends = (reason) =>
        until(`a stream ends with "${reason}"`, () => tab.evaluate((text) => window.ended?.includes(text), reason));
    await until('the stream has sent its id', () => hasData);

    await kill(nginx);
    let rival;
    await until('a rival has the only slot', async () => (rival = await fetch(`http://127.0.0.1:${back}/events`)).ok);
    send(1);
    nginx = await startNginx(front, back);
    await ends('--clients allows no more');

    server.kill('SIGSTOP'); // the gateway drains until Redis confirms the event
    equal((await call(back, 'api/events/publish', { type: 'unconfirmed' }))[0], 201);
    streams.kill('SIGTERM');
    await rival.text();
    await ends('being stopped: try again');
    server.kill('SIGCONT');
    await streams.ended;

    await ends('none');
    send(2);
    streams = await startGateway(back, ...own);
    await until('the missed events arrive', () => tab.evaluate(() => window.seen.length > 1));
    send(3);
    await until('the next event arrives', () => tab.evaluate(() => window.seen.length > 2));
    equal(await tab.evaluate(() => window.seen.join()), '1,2,3');
    await tab.close();
    await Promise.all([streams, nginx, server].map(kill));
}

function findProgram(...names) {
    const folders = [...process.env.PATH.split(delimiter), '/usr/sbin'];
    const found = folders.flatMap((path) => names.map((name) => join(path, name))).find(existsSync);
    if (!found)
        throw new Error(`no ${names[0]} in PATH: run "make deps-all"`);
    return found;
}

const findBrowser = () => process.env.EVB_TEST_CHROMIUM ?? findProgram('chromium', 'chromium-browser', 'google-chrome');

function cleanUp() {
    running.forEach((child) => child.kill('SIGKILL'));
    rmSync(folder, { recursive: true, force: true });
}

process.on('exit', cleanUp);

const port = freePort();
const redisPort = freePort();
const redisUrl = `redis://127.0.0.1:${redisPort}`;
// Some steps suspend Redis or a service. No timeout may end that, however long the machine pauses.
Object.assign(process.env, { EVBUS_REDIS_URL: redisUrl, EVBUS_REDIS_PING_TIMEOUT: '60s', EVBUS_REDIS_CONNECT_TIMEOUT: '60s',
    EVBUS_LEASE_TTL: '120s' });
const steps = [eventSourceResumes, sparesABlockedDurable, refreshesExpandedJobs, datesAnEventThatRanEarly,
    datesAnUnstoredEventThatRanEarly, showsTheLagOfADurable, showsWhatAStoppedDurableKeeps, findsBackslashesAndQuotes,
    completesDatesAndReasons, reconnectsASilentLiveList, reportsAFailedTrace,
    isHealthy, publishesByKeyboard, publishesOnceForADoubleClick, showsMarkupAsText, showsNoData, filters, pauses,
    showsTheWay, searchesFurther, staysAtTheSearch, showsAFanOut,
    leavesTheWheelToThePage, answersTheOperatorsQuestions, sortsAndFollowsFindings, keepsFocusAndDetails,
    settlesDeadLetters, controlsGroups, cancelsAndRemoves, followsAJobById, separatesLettersWithOneId,
    listsJobsOfAGroup, searchesBeyondTheList, tellsOfLargeEvents, limitsTokens, offersNoActionsWithoutTokens,
    flagsAFailingGroup, curesFindings, skipsAStalledEvent, reportsARefusedEvent, answersBeforeItStops,
    sharesQueries, tellsOfAnOutage, isQuiet, comesBackByItself, tellsWhatIsLost, publishesWithoutRedis,
    showsAnOutageWithoutAdmin, publishesOnceInAnOutage, asksForAToken, worksUnderASubPath, asksNoOtherHost];
let passed = 0;
process.on('SIGTERM', () => {
    console.log(`FAILED: stopped in ${steps[passed]?.name ?? 'closing the browser'}, after ${process.uptime()} s`);
    [...running].reverse().forEach((child) => console.log(...child.spawnargs, JSON.stringify(child.log.slice(-80))));
    process.exit(1);
});
try {
    redis = startRedis(redisPort);
    gateway = await startGuarded(port);
    browser = await chromium.launch({ executablePath: findBrowser(), chromiumSandbox: process.getuid() !== 0 });
    for (const step of steps) {
        await step();
        console.log(`${step.name}: ${Math.round(process.uptime())} s`);
        writeFileSync(process.env.EVB_TEST_PROGRESS ?? '/dev/null', ''); // tests/run.sh limits a step, not their sum
        passed++;
    }
} catch (error) {
    console.log(`FAILED: ${steps[passed].name}: ${error.message}`, ...new Set(complaints));
    console.log('The page shows:', await page?.innerText('main', { timeout: 5000 }).catch(String));
}
await browser?.close();
console.log(`${passed} passed, ${passed < steps.length ? 1 : 0} failed`);
process.exit(passed < steps.length ? 1 : 0);
