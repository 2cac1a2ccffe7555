#!/usr/bin/env node
// dashboard.mjs - the dashboard of evbus-gateway in a real browser, with a Redis server and gateways of its own.
// EVB_TEST_CHROMIUM: the browser, if it is not in PATH.
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { chromium } from 'playwright-core';

const SOON = 20000;
const TOKEN = 'a-token-for-the-dashboard-0123456789';
const built = (name) => new URL(`../${name}`, import.meta.url).pathname;
const folder = mkdtempSync(join(tmpdir(), 'evb-dashboard-'));
const running = new Set();
const complaints = []; // of the browser's console
const hosts = new Set(); // that the page has asked
let redis, gateway, browser, page;

// ---- servers ----

const freePort = () => new Promise((resolve) => {
    const server = createServer().listen(0, '127.0.0.1', () => {
        const { port } = server.address();
        server.close(() => resolve(port));
    });
});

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

const publish = (source, type, data, ...words) =>
    execFileSync(built('evbus'), ['pub', '--url', redisUrl, '--source', source, ...words, type, JSON.stringify(data)]);

// ---- the page ----

const shows = (selector, text) =>
    page.locator(selector).filter({ hasText: text, visible: true }).first().waitFor({ timeout: SOON })
        .catch(() => { throw new Error(`${selector} does not show "${text}"`); });

function equal(found, wanted) {
    if (JSON.stringify(found) !== JSON.stringify(wanted))
        throw new Error(`${JSON.stringify(found)} instead of ${JSON.stringify(wanted)}`);
}

const texts = (selector) => page.locator(selector).allTextContents();

async function fitsAt(width) {
    await page.setViewportSize({ width, height: 800 });
    equal(await page.evaluate(() => document.documentElement.scrollWidth), width);
    await page.setViewportSize({ width: 1280, height: 800 });
}

async function open(port) {
    page = await (await browser.newContext({ viewport: { width: 1280, height: 800 } })).newPage();
    page.setDefaultTimeout(SOON);
    page.on('request', (request) => hosts.add(new URL(request.url()).host));
    page.on('websocket', (socket) => hosts.add(new URL(socket.url()).host));
    page.on('pageerror', (error) => complaints.push(String(error)));
    page.on('console', (message) => message.type() === 'error' && complaints.push(message.text()));
    await page.goto(`http://127.0.0.1:${port}/`);
}

// ---- what it does ----

async function isHealthy() {
    await open(port);
    await shows('#redis h2', /^Redis is connected since \d\d:\d\d:\d\d$/);
    await shows('#live-what', 'New events of > appear here');
    await shows('#lost-what', 'Nothing since the gateway started');
    await shows('#slow-what', 'No client is connected except this page.');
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
    await shows('.chart', /Published here(0\.)?[1-9]/);
}

async function showsMarkupAsText() {
    publish('<i>shop</i>', 'note.markup', '<img src=x onerror=alert(1)>', '--correlation', '<b>way</b>');
    await shows('#live-events li', '"<img src=x onerror=alert(1)>"');
    await shows('#live-events li', '<i>shop</i>');
    equal(await page.locator('img, #live-events i, #live-events b').count(), 0);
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
    await shows('#trail-what', '3 events of 3 services in');
    equal(await texts('#trail-events strong'), ['order.created', 'order.paid', 'order.shipped']);
    equal(await texts('#trail-events li > span'), ['evbus-gateway', 'payment', 'warehouse']);
    await fitsAt(400);
    await page.keyboard.press('Escape');
    await page.focus('#history-events summary');
    await page.keyboard.press('Enter');
    await shows('#history-events details button', 'Show its way');
    await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
    await shows('#trail-what', '3 events of 3 services in');
    await page.keyboard.press('Escape');
}

async function search(type, since) {
    await page.fill('#search [name=type]', type);
    await page.fill('#search [name=since]', since);
    await page.fill('#search [name=correlation]', '');
    await page.click('#search button');
}

const publishMany = (numbers) => page.evaluate((all) => Promise.all(all.map((payload) => fetch('/api/events/publish',
    { method: 'POST', body: JSON.stringify({ type: 'many', payload }) }))), numbers);

// Many events have the same millisecond: none may be missing or come twice.
async function searchesFurther() {
    const numbers = Array.from({ length: 230 }, (_, i) => i);
    const since = await page.evaluate(() => new Date().toLocaleTimeString('en-GB'));
    await publishMany(numbers);
    await search('many', since);
    await shows('#history-what', /^100 events, \d\d:\d\d:\d\d to \d\d:\d\d:\d\d\. There are older ones\.$/);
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
    await shows('#history-what.error', 'That failed: ');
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

async function showsGroups() {
    await shows('#groups-what', 'No type has a group.');
    const worker = start(built('work_queue'), 'work');
    await until('the worker is ready', () => {
        publish('shop', 'job', 1);
        return execFileSync(built('evbus'), ['groups', '--url', redisUrl, '--json']).toString().includes('workers');
    });
    await page.click('#groups-again');
    await shows('#groups-all tr', 'workers');
    await kill(worker);
}

async function tellsOfAnOutage() {
    await kill(redis);
    await shows('#redis.bad h2', /^Redis is away since \d\d:\d\d:\d\d$/);
    await shows('#redis-next', `Start Redis at 127.0.0.1:${redisPort}, or repair the way to it (Connection refused).`);
    await shows('#redis-next', /it tries again in [12] s/);
    await page.click('#event button');
    await shows('#redis-detail', /^The outbox holds 1 event of at most 100,000\. The first one is lost in \d+ s \(outbox\.age=/);
    await shows('#redis-detail', 'The waiting event is sent when Redis is back');
    await page.click('#groups-again');
    await shows('#groups-what', 'Groups can\'t be checked while Redis is away');
    await search('not.there', 'all');
    await shows('#history-what', /^Without Redis, only events in this gateway's memory .* back to \d\d:\d\d:\d\d\. No event/);
    await fitsAt(400);
    redis = startRedis(redisPort);
    await shows('#redis h2', 'Redis is connected');
    await shows('#redis-detail', 'It was away for');
}

const isQuiet = () => equal(complaints, []);

async function comesBackByItself() {
    await kill(gateway);
    await shows('#cut', 'No contact with the gateway since');
    gateway = await startGateway(port);
    await page.locator('#cut').waitFor({ state: 'hidden' });
    await shows('#live-what', 'New events of > appear here');
}

async function tellsWhatIsLost() {
    const other = await freePort();
    const small = await startGateway(other, '--set', 'outbox.events=2');
    await open(other);
    await shows('#redis h2', 'Redis is connected');
    await kill(redis);
    await shows('#redis h2', 'Redis is away');
    await page.fill('#event [name=type]', 'order.lost');
    for (let i = 0; i < 5; i++) {
        await page.click('#event button');
        await until('it is published', () => page.evaluate((number) => fetch('/stats').then((answer) => answer.json())
            .then((stats) => stats.gateway.published === number), i + 1));
    }
    await shows('#redis h2', /since \d\d:\d\d:\d\d\. Events are being lost now\.$/);
    await shows('#redis-detail', /full \(2 of 2\): for each new event, the oldest one is lost\. Lost: 3 events since \d\d:/);
    await shows('#losses', 'bring Redis back first; then, for longer outages, raise outbox.events (now 2)');
    redis = startRedis(redisPort);
    await shows('#redis h2', 'Redis is connected');
    await shows('#groups-what', 'No type has a group');
    await kill(small);
    await page.context().close();
    hosts.delete(`127.0.0.1:${other}`);
}

async function asksForAToken() {
    const file = join(folder, 'tokens');
    const other = await freePort();
    writeFileSync(file, `${TOKEN} publish,read,history,admin\n`);
    await startGateway(other, '--tokens', file);
    await open(other);
    await shows('#token', 'The gateway asks for a token');
    await page.keyboard.type('wrong');
    await page.keyboard.press('Enter');
    await shows('#token-why', 'the token is not known');
    await page.keyboard.type(TOKEN);
    await page.keyboard.press('Enter');
    await shows('#redis h2', 'Redis is connected');
    await shows('#live-what', 'New events of > appear here');
    equal(await page.evaluate(() => [document.cookie, localStorage.length, sessionStorage.length]), ['', 0, 1]);
    hosts.delete(`127.0.0.1:${other}`);
}

const asksNoOtherHost = () => equal([...hosts], [`127.0.0.1:${port}`]);

// ---- all ----

function findBrowser() {
    const names = ['chromium', 'chromium-browser', 'google-chrome'];
    const places = process.env.PATH.split(delimiter).flatMap((path) => names.map((name) => join(path, name)));
    const found = process.env.EVB_TEST_CHROMIUM ?? places.find(existsSync);
    if (!found)
        throw new Error('no Chromium in PATH: run "make deps-all", or name one in EVB_TEST_CHROMIUM');
    return found;
}

function cleanUp() {
    running.forEach((child) => child.kill('SIGKILL'));
    rmSync(folder, { recursive: true, force: true });
}

process.on('exit', cleanUp);
process.on('SIGTERM', () => process.exit(1));

const port = await freePort();
const redisPort = await freePort();
const redisUrl = `redis://127.0.0.1:${redisPort}`;
process.env.EVBUS_REDIS_URL = redisUrl;
const steps = [isHealthy, publishesByKeyboard, showsMarkupAsText, filters, pauses, showsTheWay, searchesFurther,
    staysAtTheSearch, leavesTheWheelToThePage, showsGroups, tellsOfAnOutage, isQuiet, comesBackByItself,
    tellsWhatIsLost, asksForAToken, asksNoOtherHost];
let passed = 0;
try {
    redis = startRedis(redisPort);
    gateway = await startGateway(port);
    browser = await chromium.launch({ executablePath: findBrowser(), chromiumSandbox: process.getuid() !== 0 });
    for (const step of steps) {
        await step();
        console.log(`${step.name}: ${Math.round(process.uptime())} s`);
        passed++;
    }
} catch (error) {
    console.log(`FAILED: ${steps[passed].name}: ${error.message}`);
}
await browser?.close();
console.log(`${passed} passed, ${passed < steps.length ? 1 : 0} failed`);
process.exit(passed < steps.length ? 1 : 0);
