#!/usr/bin/env node
// browsers.mjs - examples/notifications and the code of evbus_browsers(7) in a real browser, behind
// examples/deploy/nginx.conf. It uses Firefox if it is called as browser_firefox, and otherwise Chromium.
// EVB_TEST_CHROMIUM, EVB_TEST_FIREFOX: the browser, if it is not in PATH.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { chromium, firefox } from 'playwright-core';

/** @typedef {import('playwright-core').Page} Page */
/** @typedef {{child: import('node:child_process').ChildProcess, log: string, ended: Promise<unknown>}} Server */
/** @typedef {{page: Page, type: string}} User */

const DEADLINE_MS = 120000;
const SHORT_TOKEN_SECONDS = 5;
const SIGNING_KEY = randomBytes(32).toString('hex');
const PUBLISH_TOKEN = randomBytes(32).toString('hex');
const TEST_TOKEN = randomBytes(32).toString('hex');

const build = fileURLToPath(new URL('../..', import.meta.url));
const example = fileURLToPath(new URL('.', import.meta.url)); // this file is copied beside the example's
const folder = mkdtempSync(join(tmpdir(), 'evb-browsers-'));
const [sitePort, gatewayPort, applicationPort, demoPort] =
    String(execFileSync('tests/harness/free_ports.py', ['4', String(process.pid)])).trim().split(' ');
const GATEWAY_URL = `http://127.0.0.1:${gatewayPort}`;
const redisUrl = `unix://${folder}/redis`;
const environment = {
    PATH: [build, process.env.PATH, '/usr/sbin'].join(delimiter),
    EVBUS_REDIS_PING_TIMEOUT: '120s',
    EVBUS_REDIS_CONNECT_TIMEOUT: '120s',
};

/** @type {Server[]} */
const servers = [];
/** @type {User[]} */
const users = [];
/** @type {Record<string, string[]>} the texts that were published, by type */
const published = { 'user.1': [], 'user.2': [], news: [] };
/** @type {Server} */
let gateway;
/** @type {Server} */
let application;
/** @type {import('playwright-core').Browser | undefined} */
let browser;

/** @param {() => unknown} check is repeated until it no longer throws */
async function eventually(check) {
    const deadline = Date.now() + DEADLINE_MS;
    for (;;) {
        try {
            return await check();
        } catch (error) {
            if (Date.now() > deadline)
                throw error;
        }
        await sleep(100);
    }
}

/** @param {string} text returns the guide's code block that contains it */
function guideBlock(text) {
    const blocks = readFileSync('man/evbus_browsers.7.md', 'utf8').split(/^```.*\n/m);
    return blocks.find((block, index) => index % 2 === 1 && block.includes(text)) ?? assert.fail(`no "${text}" in the guide`);
}

// ---- servers ----

/** @param {string[]} names */
function findProgram(...names) {
    const paths = environment.PATH.split(delimiter).flatMap((path) => names.map((name) => join(path, name)));
    return paths.find(existsSync) ?? assert.fail(`no ${names[0]} in PATH: run "pkgconfig/install-deps.sh --all --firefox"`);
}

/** @type {(command: string[], ready: RegExp, variables?: Record<string, string>) => Promise<Server>} */
async function start([program, ...args], ready, variables = {}) {
    const child = spawn(findProgram(program), args, { env: { ...environment, ...variables } });
    const server = { child, log: '', ended: once(child, 'close') };
    servers.push(server);
    for (const output of [child.stdout, child.stderr])
        output.on('data', (text) => { server.log += text; });
    await eventually(() => assert.match(server.log, ready));
    return server;
}

/** @type {(server: Server, signal?: NodeJS.Signals) => Promise<void>} */
async function kill(server, signal = 'SIGKILL') {
    server.child.kill(signal);
    await server.ended;
}

const startGateway = () => start(['evbus-gateway', '--listen', `127.0.0.1:${gatewayPort}`, '--url', redisUrl,
    '--tokens', join(folder, 'tokens')], /listening on/);

/** @param {number} tokenSeconds */
const startApplication = (tokenSeconds) => start(['node', join(example, 'server.js')], /Open http/,
    { GATEWAY_URL, SIGNING_KEY, PUBLISH_TOKEN, PORT: applicationPort, TOKEN_SECONDS: String(tokenSeconds) });

function startNginx() {
    const site = readFileSync('examples/deploy/nginx.conf', 'utf8').replace('# location / ', 'location / ')
        .replace(':3000', `:${applicationPort}`).replace(':8080', `:${gatewayPort}`)
        .replace('listen 443', `listen 127.0.0.1:${sitePort}`).replace('Host bus.example.com', `Host 127.0.0.1:${sitePort}`)
        .replace(/\/etc\/nginx|\/var\/log\/nginx/g, folder);
    const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path temp;`);
    writeFileSync(join(folder, 'nginx.conf'),
        `daemon off; master_process off; pid nginx.pid; error_log stderr notice; events {}
         http { access_log access.log; ${paths.join(' ')}\n${site} }`);
    execFileSync('openssl', ['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-subj',
        '/CN=bus.example.com', '-keyout', 'bus.example.com.key', '-out', 'bus.example.com.crt'], { cwd: folder, stdio: 'pipe' });
    return start(['nginx', '-e', 'stderr', '-p', folder, '-c', 'nginx.conf'], /nginx\/\d/);
}

/** @param {string} path */
const askGateway = (path, token = TEST_TOKEN) =>
    fetch(GATEWAY_URL + path, { headers: { authorization: `Bearer ${token}`, connection: 'close' } });

/** @type {(type: string, text: string) => void} */
function publish(type, text) {
    execFileSync(join(build, 'evbus'), ['pub', '--url', redisUrl, '-W', '120', type, JSON.stringify({ from: 'test', text })],
        { env: environment });
    published[type]?.push(text);
}

/** @param {string} text */
const publishToAll = (text) => Object.keys(published).forEach((type) => publish(type, `${type}: ${text}`));

// ---- browsers ----

// Playwright turns off updates, telemetry and the like. Without a proxy and name lookup, the rest reaches no host either.
function launchBrowser() {
    if (process.argv[1].endsWith('browser_firefox')) {
        return firefox.launch({
            channel: 'moz-firefox', // an unpatched Firefox, through WebDriver BiDi
            executablePath: process.env.EVB_TEST_FIREFOX ?? findProgram('firefox-esr', 'firefox'),
            firefoxUserPrefs: {
                'network.captive-portal-service.enabled': false,
                'network.connectivity-service.enabled': false,
                'network.dns.disabled': true,
                'network.proxy.type': 0,
                'network.trr.mode': 5,
            },
        });
    }
    return chromium.launch({
        executablePath: process.env.EVB_TEST_CHROMIUM ?? findProgram('chromium', 'chromium-browser', 'google-chrome'),
        chromiumSandbox: process.getuid?.() !== 0,
        args: ['--disable-background-networking', '--disable-quic', '--no-proxy-server',
            '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
    });
}

/** @type {(url: string, name: string) => Promise<Page>} */
async function logIn(url, name) {
    browser ??= await launchBrowser();
    const page = await browser.newPage({ ignoreHTTPSErrors: true });
    page.setDefaultTimeout(DEADLINE_MS);
    await page.goto(url);
    await page.getByText(`Log in as ${name}`).click();
    await eventually(async () => assert.equal(await page.getByText('Nothing yet.').count(), 2));
    return page;
}

/** @type {(page: Page, recipient: string, text: string) => Promise<void>} */
async function sendByForm(page, recipient, text) {
    await page.selectOption('select', { label: recipient });
    await page.fill('input', text);
    await page.click('form button');
    await eventually(async () => assert.equal(await page.inputValue('input'), ''));
}

/** @type {(page: Page, section: string) => Promise<string[]>} oldest first */
const feed = async (page, section) => (await page.locator(`${section} li p`).allTextContents()).reverse();

/**
 * The example's page hides duplicates and repairs gaps, so the guide's functions run beside it and record everything.
 * @param {User} user
 */
function runGuide({ page, type }) {
    return page.addScriptTag({ content: `
        ${guideBlock('function follow(')}
        ${guideBlock('function followSocket(')}
        const types = ['${type}', 'news'];
        const record = (lists, key, text) => (lists[key] ??= []).push(text);
        window.seen = { stream: {}, socket: {} };
        for (const type of types)
            follow(type, (event) => record(seen.stream, type, event.data.text), () => record(seen.stream, type, 'load'));
        followSocket(types, (message) => {
            if (message.type === 'subscribed')
                seen.socket[message.pattern] ??= ['load'];
            else if (message.type === 'event')
                record(seen.socket, message.pattern, message.event.data.text);
            else if (message.type === 'gap' || message.type === 'lost')
                record(seen.socket, 'losses', message);
        });` });
}

async function assertReceived(texts = published) {
    for (const { page, type } of users) {
        const expected = { [type]: ['load', ...texts[type]], news: ['load', ...texts.news] };
        assert.deepEqual(await page.evaluate('window.seen'), { stream: expected, socket: expected });
        assert.deepEqual([await feed(page, '#own'), await feed(page, '#news')], [texts[type], texts.news]);
    }
}

/**
 * Returns once the gateway has sent the stream its position, which a plain EventSource does not show.
 * @param {Page} page
 */
async function openPlainEventSource(page) {
    await page.addScriptTag({ content: `
        const source = new EventSource('/bus/events?type=quiet&access_token=${TEST_TOKEN}');
        window.plain = { opens: 0, texts: [] };
        source.onopen = () => plain.opens++;
        source.onmessage = ({ data }) => plain.texts.push(JSON.parse(data).data.text);` });
    await eventually(async () => assert.ok(await page.evaluate('window.plain.opens')));

    const laterClient = await start(['curl', '-sN', `${GATEWAY_URL}/events?type=quiet&access_token=${TEST_TOKEN}`], /^id: /m);
    await kill(laterClient);
    await (await askGateway('/health/live')).text();
}

// ---- steps ----

function exampleHasTheCodeOfTheGuide() {
    const code = readFileSync(join(example, 'public/follow.js'), 'utf8').replace(/^ *\/\*\*[^]*?\*\/\n|^\/\/.*|^export /gm, '');
    assert.equal(code.trim(), guideBlock('function follow(').trim());
}

async function exampleStartsItsOwnServers() {
    const TMPDIR = mkdtempSync(join(folder, 'demo-'));
    const demo = await start(['node', join(example, 'start.js')], /Open http/, { PORT: demoPort, TMPDIR });
    const page = await logIn(`http://127.0.0.1:${demoPort}/`, 'Alice');
    await sendByForm(page, 'Bob', 'stored');
    await sendByForm(page, 'Alice', '<b>Grüße</b> & 🎉');
    await eventually(async () => assert.deepEqual(await feed(page, '#own'), ['<b>Grüße</b> & 🎉']));

    await page.getByText('Log in as Bob').click();
    await eventually(async () => assert.deepEqual(await feed(page, '#own'), ['stored']));

    await page.close();
    await kill(demo, 'SIGTERM');
    assert.deepEqual(readdirSync(TMPDIR), []);
}

async function usersConnectThroughNginx() {
    const tokens = guideBlock('sign,history').replace('SIGNING_KEY', SIGNING_KEY).replace('PUBLISH_TOKEN', PUBLISH_TOKEN);
    writeFileSync(join(folder, 'tokens'), `${tokens}${TEST_TOKEN} admin,read\n`, { mode: 0o600 });
    await start(['redis-server', '--port', '0', '--unixsocket', join(folder, 'redis'), '--dir', folder, '--save', ''],
        /ready to accept/i);
    [gateway, application] = await Promise.all([startGateway(), startApplication(SHORT_TOKEN_SECONDS), startNginx()]);

    for (const [name, type] of [['Alice', 'user.1'], ['Bob', 'user.2']])
        users.push({ page: await logIn(`https://127.0.0.1:${sitePort}/`, name), type });
    await Promise.all(users.map(runGuide));
    await eventually(assertReceived);
    assert.equal(await users[0].page.evaluate('performance.getEntriesByType("navigation")[0].nextHopProtocol'), 'h2');
}

// Alice gets no event here, so her own stream must resume from a position alone in the next step.
async function messagesReachOnlyTheirRecipients() {
    await sendByForm(users[0].page, 'Bob', 'for Bob');
    published['user.2'].push('for Bob');
    await sendByForm(users[1].page, 'Everybody', 'for everybody');
    published.news.push('for everybody');
    await eventually(assertReceived);
}

async function usersResumeAfterTheirTokensExpire() {
    await kill(application);
    const expiry = Date.now() + SHORT_TOKEN_SECONDS * 1000;
    await eventually(() => assert.ok(Date.now() > expiry));

    const beforeExpiry = structuredClone(published);
    publishToAll('after expiry');
    await eventually(async () => assert.equal((await (await askGateway('/stats')).json()).gateway.clients, 0));
    await assertReceived(beforeExpiry);

    publishToAll('while disconnected');
    application = await startApplication(3600);
    await eventually(assertReceived);
}

async function tokenCoversOnlyItsUser() {
    const token = String(await users[0].page.evaluate('fetchToken()'));
    for (const path of ['/events?type=user.2', '/events?type=user.*', '/api/events/history?type=user.2'])
        assert.equal((await askGateway(path, token)).status, 403, path);
    assert.equal((await fetch(`http://127.0.0.1:${applicationPort}/bus-token`)).status, 401);
}

async function usersResumeAfterTheGatewayIsKilled() {
    const { page } = users[0];
    await openPlainEventSource(page);
    publishToAll('before the kill');
    await kill(gateway);

    publishToAll('without a gateway');
    publish('quiet', 'missed');
    await eventually(async () => assert.ok(await page.evaluate('window.plain.opens > 1'), 'nginx answers a retry'));

    gateway = await startGateway();
    publishToAll('while reconnecting');
    await eventually(assertReceived);
    publishToAll('last');
    await eventually(assertReceived);
}

async function plainEventSourceResumesBeforeItsFirstEvent() {
    publish('quiet', 'last');
    await eventually(async () => assert.deepEqual(await users[0].page.evaluate('window.plain.texts'), ['missed', 'last']));
}

function logsHaveNoSecrets() {
    const files = readdirSync(folder).filter((name) => name.endsWith('.log'));
    const logs = [...files.map((name) => readFileSync(join(folder, name))), ...servers.map(({ log }) => log)].join('\n');
    assert.match(logs, /GET \/bus\/events/);
    assert.doesNotMatch(logs, new RegExp(['eyJhbGci', SIGNING_KEY, PUBLISH_TOKEN, TEST_TOKEN].join('|'))); // a JWT's start
}

const steps = [exampleHasTheCodeOfTheGuide, exampleStartsItsOwnServers, usersConnectThroughNginx,
    messagesReachOnlyTheirRecipients, usersResumeAfterTheirTokensExpire, tokenCoversOnlyItsUser,
    usersResumeAfterTheGatewayIsKilled, plainEventSourceResumesBeforeItsFirstEvent, logsHaveNoSecrets];
let passed = 0;

process.on('SIGTERM', () => process.exit(1));
process.on('exit', () => {
    servers.forEach(({ child }) => child.kill()); // not SIGKILL, so that start.js stops its own servers
    rmSync(folder, { recursive: true, force: true });
});
try {
    for (const step of steps) {
        await step();
        console.log(`${step.name}: ${Math.round(process.uptime())} s`);
        writeFileSync(process.env.EVB_TEST_PROGRESS ?? '/dev/null', ''); // tests/run.sh limits a step, not their sum
        passed++;
    }
} catch (error) {
    console.log(`FAILED: ${steps[passed].name}:`, error);
    servers.forEach(({ child, log }) => console.log(`${child.spawnfile}: ${log.slice(-500)}`));
}
await browser?.close();
console.log(`${passed} passed, ${passed < steps.length ? 1 : 0} failed`);
process.exit(passed < steps.length ? 1 : 0);
