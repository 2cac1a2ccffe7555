#!/usr/bin/env node
// incidents.mjs - stages the incidents of evbus_troubleshooting(7) that concern a running fleet. The health report,
// the metrics, `evbus services` and the dashboard must show the same states, and promtool must raise exactly the
// expected alerts of examples/deploy/alerts.yaml on the metrics that were scraped.
// EVB_TEST_CHROMIUM: the browser, if it is not in PATH.
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join, resolve } from 'node:path';
import { chromium } from 'playwright-core';

const SOON = 120000;
const RULES = resolve('examples/deploy/alerts.yaml');
const built = (name) => new URL(`../${name}`, import.meta.url).pathname;
const folder = mkdtempSync(join(tmpdir(), 'evb-incidents-'));
const socket = join(folder, 'redis');
const running = new Set();
let gateway, page;

// ---- the incidents ----

const publish = (name, count) => tool('pub', '--wait', '--count', String(count), name, '1');
const failing = (name, options, alerts = []) => ({ section: 'A handler keeps failing', name, action: 'error', options,
    stage: () => publish(name, 6), states: ['failing'], alerts: ['SubscriptionFailing', ...alerts] });

// A service with this `name` subscribes to the type of that name, with the `action` of service.c and `options`.
// `states` are those of the service, and `ofSubscription` those of its subscription, if they differ. `ages` selects
// the metrics that grow with time during the incident. `finding` matches the dashboard's only finding about it, and
// `cure` makes the service healthy. The incidents of one list run at the same time.
const rounds = [[
    { name: 'deployed', options: 'group=deployed', stage: deploy, alerts: [] },
    { name: 'elected', options: 'leader=elected', stage: deploy, alerts: [] },
    { name: 'unsubscribed', action: 'once', options: 'deliver=workers', stage: unsubscribe, alerts: [] },
    { name: 'retrying', action: 'flaky', options: 'durable=retrying retries=5', stage: retryOnce, alerts: [] },
    failing('plain', ''),
    failing('durable', 'durable=durable retries=0'),
    failing('leader', 'leader=leader retries=0'),
    failing('claim', 'claim=claim'),
    failing('group', 'group=group retries=0', ['DeadLetters']),
    { section: 'A slow subscriber', name: 'slow', action: 'hang', options: 'deliver=workers size=2 full=drop-oldest',
        stage: () => publish('slow', 20), states: ['loss', 'slow'], alerts: ['EventsLost'] },
    { section: 'Channel permission denied', name: 'denied', states: ['stalled'], isDegraded: true,
        stage: () => redis('acl', 'setuser', 'denied', 'resetchannels', '&evbus:inbox:*'),
        alerts: ['Degraded', 'SubscriptionRefused'] },
    { section: 'Authentication fails', name: 'locked', isDegraded: true, isListed: false, alerts: ['WithoutRedis'],
        stage: () => redis('acl', 'deluser', 'locked') },
    { section: "A group's stream grows", name: 'hung', action: 'hang', states: ['failing', 'stalled'], isDegraded: true,
        options: 'group=hung deliver=workers key=none timeout=50ms retries=0', settings: { WORKERS: '6' },
        stage: () => publish('hung', 6), alerts: ['DeadLetters', 'Degraded', 'SubscriptionFailing'] },
    // The library calls it stalled only after 15 minutes, which pass in promtool alone.
    { section: "A group's stream grows", name: 'stuck', action: 'hang', options: 'group=stuck deliver=workers',
        stage: () => publish('stuck', 3), ages: /oldest_age/, alerts: ['GroupStuck'] },
    { section: "A group's stream grows", name: 'unserved', options: 'group=unserved', stage: abandon, isListed: false,
        ages: /oldest_age|silence/, alerts: ['GroupWithoutMembers'] },
], [
    { section: 'A handler keeps failing', name: 'poisoned', action: 'error', states: ['failing', 'stalled'],
        options: 'durable=poisoned retries=forever deliver=workers key=none', settings: { GROUP_RETRY_DELAY: '1m' },
        stage: () => publish('poisoned', 6), isDegraded: true, alerts: ['Degraded', 'SubscriptionFailing'],
        finding: /^ProblemSubscriptions have stalled.*is held up by a retry/ },
    { ...failing('erring', ''), finding: /^ProblemHandlers are failing in 1 service/ },
], [
    { section: 'Redis rejects writes', name: 'rejected', action: 'publish', options: '1', isDegraded: true,
        stage: () => redis('config', 'set', 'maxmemory', '1'), alerts: ['Degraded'], finding: /^ProblemRedis is full/,
        cure: () => redis('config', 'set', 'maxmemory', '0') },
    { section: 'The outbox is full', name: 'overflow', action: 'publish', options: '1', isDegraded: true,
        settings: { OUTBOX_EVENTS: '4' }, stage: () => {}, states: ['loss'], ofSubscription: [],
        alerts: ['Degraded', 'EventsLost', 'OutboxFills'] },
], [
    { section: 'A gap is reported', name: 'flushed', options: 'durable=flushed', stage: flush, states: ['gap'],
        alerts: ['Gap'] },
], [
    { section: 'Events arrive late', name: 'blocked', action: 'hang', stage: () => publish('blocked', 1), isSilent: true,
        alerts: ['NoAnswer'] },
]].map((round) => round.map((one) =>
    ({ action: 'handle', options: '', states: [], isListed: true, services: [], scrapes: [], ...one })));

async function deploy(incident) {
    const [old] = incident.services;
    for (const step of [() => startService(incident), () => stop(old, 'SIGINT'), () => {}]) {
        publish(incident.name, 20);
        await step();
        await scrape(incident, await get(gateway, 'fleet/metrics'));
    }
}

async function unsubscribe(incident) {
    publish(incident.name, 3);
    await until('the backlog is discarded', true, async () => (await get(incident.services[0], 'stats', true)).dropped > 0);
}

async function retryOnce({ name, services: [service] }) {
    publish(name, 60);
    await until('a call fails', true,
        async () => /^evbus_events_handled_total.*"failed".* 1$/m.test(await get(service, 'metrics')));
    const { status, reason } = await get(service, 'health', true);
    if (status !== 'healthy')
        throw new Error(`a short retry is reported: ${reason}`);
}

async function abandon(incident) {
    await stop(incident.services[0], 'SIGINT');
    publish(incident.name, 3);
}

async function flush(incident) {
    publish(incident.name, 3);
    await until('the events are handled', 3, async () => (await get(incident.services[0], 'stats', true)).handled);
    // Together, because a bus that sees the flush while it is connected has missed nothing.
    const commands = ['multi', 'flushall', `client kill user ${incident.name}`, 'exec'];
    run('sh', '-c', 's=$1; shift; printf "%s\\n" "$@" | redis-cli -s "$s"', 'sh', socket, ...commands);
}

// ---- processes ----

const freePort = () => Number(execFileSync('tests/harness/free_ports.py', ['1', String(process.pid)]));

function start(program, words, settings = {}) {
    const variables = Object.entries(settings).map(([name, value]) => [`EVBUS_${name}`, value]);
    const child = spawn(program, words,
        { stdio: ['ignore', 'ignore', 'pipe'], env: { ...process.env, ...Object.fromEntries(variables) } });
    running.add(child);
    child.log = '';
    child.stderr.on('data', (text) => { child.log += text; });
    child.ended = new Promise((done) => child.on('close', done)).then(() => running.delete(child));
    return child;
}

async function stop(child, signal) {
    child.kill(signal);
    await child.ended;
}

async function until(what, wanted, read) {
    const end = Date.now() + SOON;
    for (let found; (found = JSON.stringify(await read())) !== JSON.stringify(wanted);) {
        if (Date.now() > end)
            throw new Error(`${what}: ${found} instead of ${JSON.stringify(wanted)}`);
        await new Promise((done) => setTimeout(done, 50));
    }
}

const run = (program, ...words) => execFileSync(program, words, { stdio: 'pipe' }).toString();
const redis = (...words) => run('redis-cli', '-s', socket, ...words);
const tool = (...words) => run(built('evbus'), ...words, '-W', '30s');

async function startService(incident) {
    const { name, action, options, settings } = incident;
    const port = freePort();
    redis('acl', 'setuser', name, 'on', '>secret', '~*', '&*', '+@all');
    const child = start(built('beside/service'), [action, name, options], { BUS_NAME: name, REDIS_USERNAME: name,
        REDIS_PASSWORD: 'secret', HTTP_LISTEN: `127.0.0.1:${port}`, REDIS_PING_INTERVAL: '200ms', ...settings });
    await until(`${name} starts`, 'ready\n', () => child.log.slice(0, 6));
    incident.services.push(Object.assign(child, { port }));
}

// Each request has its own connection, because the gateway may close an idle one just as it is reused.
async function get({ port }, path, isJson = false, ms = SOON) {
    const url = `http://127.0.0.1:${port}/${path}`;
    const response = await fetch(url, { headers: { connection: 'close' }, signal: AbortSignal.timeout(ms) })
        .catch((error) => { throw new Error(`${url}: ${error.cause ?? error}`); });
    return isJson ? response.json() : response.text();
}

// ---- the views: each returns the words that it shows for a service ----

// Lagging depends on the load of this machine, and a full outbox and a leader's role are not states.
const WORDS = { 'lost events': 'loss', gaps: 'gap', 'not responding': 'silent' };
const normalize = (words) => words.map((word) => word.toLowerCase()).map((word) => WORDS[word] ?? word)
    .filter((word) => !['ok', 'lagging', 'leader', 'leading', 'outbox filling'].includes(word)).sort();
const stateLabels = (text, metric) =>
    [...text.matchAll(new RegExp(`^${metric}\\{.*state="(\\w+)".*\\} 1$`, 'gm'))].map((match) => match[1]);
const lastColumn = (text, start) => text.split('\n').find((line) => line.startsWith(start))?.split(/ {2,}/).at(-1).split(', ');

const views = {
    async health(service) {
        const { status, states } = await get(service, 'health', true);
        return [...states, ...status === 'healthy' ? [] : [status]];
    },
    async metrics(service) {
        const text = await get(service, 'metrics');
        return [...stateLabels(text, 'evbus_state'), .../^evbus_healthy\S* 1$/m.test(text) ? [] : ['degraded']];
    },
    // A silent service takes the whole wait. If Redis is late too, the tool lists nothing, and has shown no state yet.
    tool: (_, name, isSilent) => lastColumn(isSilent
        ? String(spawnSync(built('evbus'), ['services', '--wait', '500ms', '-W', '30s']).stdout)
        : tool('services', '--wait', '30s'), `${name} `),
    async dashboard(_, name) {
        const rows = page.locator('#services tr').filter({ hasText: new RegExp(`^${name}`) });
        const words = await rows.locator('.badge').allTextContents();
        return words.length > 0 ? words : undefined;
    },
};

const subscriptionViews = {
    health: async (service) => (await get(service, 'health', true)).impaired.flatMap((one) => one.states),
    metrics: async (service) => stateLabels(await get(service, 'metrics'), 'evbus_subscription_state'),
    tool: (_, name) => lastColumn(tool('services', '--wait', '30s', name).split('PUBLISHES')[0], `  ${name} `) ?? [],
};

async function expectViews(all, names, incident, wanted) {
    for (const view of names) {
        await until(`${incident.name} in ${view}`, wanted?.toSorted(), async () => {
            const words = await all[view](incident.services.at(-1), incident.name, incident.isSilent);
            return words && normalize(words);
        });
    }
}

const expectFinding = ({ name, finding }) => until(`the findings about ${name}`, [true], async () =>
    (await page.locator('#findings li').allTextContents())
        .filter((text) => text.includes(name) || finding.test(text)).map((text) => finding.test(text) || text));

async function expectAgreement(incident) {
    const { states, ofSubscription = states, isDegraded, isListed, isSilent } = incident;
    const words = [...states, ...isDegraded ? ['degraded'] : [], ...isSilent ? ['silent'] : []];
    if (running.has(incident.services.at(-1)) && !isSilent)
        await expectViews(views, ['health', 'metrics'], incident, words);
    await expectViews(views, ['tool', 'dashboard'], incident, isListed ? words : undefined);
    if (isListed && !isSilent)
        await expectViews(subscriptionViews, Object.keys(subscriptionViews), incident, ofSubscription);
    if (incident.finding)
        await expectFinding(incident);
}

// ---- the alerts ----

// Latencies depend on the load of this machine; tests/packaging/deploy/alerts.yaml tests their rules.
const usedMetrics = new Set(readFileSync(RULES, 'utf8').match(/\bevbus_\w+/g).filter((name) => !/deliver|loop_lag/.test(name)));

function addSamples(samples, text, instance) {
    for (const [, metric, labels, value] of text.matchAll(/^(\w+)\{(.*)\} (\S+)$/gm)) {
        if (usedMetrics.has(metric))
            samples.set(`${metric}{job="evbus",instance="${instance}",${labels}}`, Number(value));
    }
}

// The gateway shares an answer for some time, so this waits for one that was read after the call.
async function freshFleetMetrics() {
    const began = Date.now();
    let text;
    await until('the gateway reads Redis', true, async () => {
        const seconds = (Date.now() - began) / 1000;
        text = await get(gateway, 'fleet/metrics');
        const ages = [...text.matchAll(/^evbus_fleet_age_seconds.* (\S+)$/gm)].map((match) => Number(match[1]));
        return !/^evbus_fleet_up.* 0$/m.test(text) && ages.every((age) => age <= seconds);
    });
    return text;
}

// Records the metrics of the incident's services, and those of `fleet` for its group or checkpoint.
async function scrape(incident, fleet, isSilent = false) {
    const samples = new Map();
    for (const service of incident.services.filter((one) => running.has(one))) {
        const text = await (isSilent ? get(service, 'metrics', false, 300).catch(() => '') : get(service, 'metrics'));
        samples.set(`up{job="evbus",instance="${service.port}"}`, Number(text !== ''));
        addSamples(samples, text, service.port);
    }
    addSamples(samples, fleet.split('\n').filter((line) => line.includes(`"${incident.name}"`) ||
        line.startsWith('evbus_fleet_up')).join('\n'), 'gateway');
    incident.scrapes.push(samples);
}

// The scrapes are a minute apart, and the last one persists. `uptime` is added to that of the services.
function ruleTest(name, scrapes, uptime, { ages, alerts }) {
    const minutes = [...scrapes, ...Array(ages ? 20 : 8).fill(scrapes.at(-1))];
    const valueAt = (series, minute) => {
        const value = minutes[minute].get(series);
        if (value === undefined)
            return minutes[minute - 1]?.has(series) ? 'stale' : '_';
        if (series.startsWith('evbus_uptime'))
            return value + uptime + 60 * minute;
        return value + (ages?.test(series) ? 60 * Math.max(0, minute - scrapes.length) : 0);
    };
    const all = new Set(scrapes.flatMap((samples) => [...samples.keys()]));
    return { name, interval: '1m',
        input_series: [...all].map((series) => ({ series, values: minutes.map((_, i) => valueAt(series, i)).join(' ') })),
        promql_expr_test: [{ eval_time: `${minutes.length - 1}m`,
            expr: `group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1h])) # ${name}`,
            exp_samples: alerts.map((alert) => ({ labels: `{alertname="Evbus${alert}"}`, value: 1 })) }] };
}

// Each incident twice: in a process that has long been scraped, and before a new process's first scrape.
function expectAlerts(incidents) {
    const file = join(folder, 'rules.yaml');
    const tests = incidents.flatMap((one) => [ruleTest(one.name, one.scrapes, 3600, one),
        ...one.isSilent ? [] : [ruleTest(`${one.name}, new process`, one.scrapes.slice(1), 0, one)]]);
    writeFileSync(file, JSON.stringify({ rule_files: [RULES], evaluation_interval: '1m', tests }));
    const { status, stdout, stderr, error } = spawnSync('promtool', ['test', 'rules', file]);
    if (status !== 0)
        throw new Error(error ? `${error.message}: run "make deps-all"` : `${stdout}${stderr}`);
}

// ---- the run ----

async function startFleet() {
    start('redis-server', ['--port', '0', '--unixsocket', socket, '--dir', folder, '--save', '']);
    await until('Redis listens', true, () => existsSync(socket));
    const port = freePort();
    gateway = Object.assign(start(built('evbus-gateway'), ['--listen', `127.0.0.1:${port}`]), { port });
    await until('the gateway listens', true, () => gateway.log.includes('listening on'));
}

async function openDashboard(browser) {
    page = await browser.newPage();
    await page.addInitScript(() => { // the page polls four times as often
        const { setTimeout: original } = window;
        window.setTimeout = (call, ms, ...rest) => original(call, ms / 4, ...rest);
    });
    await page.goto(`http://127.0.0.1:${gateway.port}/#fleet`);
}

async function runRound(incidents) {
    const manual = readFileSync('man/evbus_troubleshooting.7.md', 'utf8');
    for (const incident of incidents) {
        if (incident.section && !manual.includes(`\n### ${incident.section}\n`))
            throw new Error(`evbus_troubleshooting(7) has no section "${incident.section}"`);
    }
    await Promise.all(incidents.map(startService));
    const before = await get(gateway, 'fleet/metrics');
    await Promise.all(incidents.map((one) => scrape(one, before)));
    for (const incident of incidents)
        await incident.stage(incident);
    for (const incident of incidents) {
        await expectAgreement(incident);
        console.log(`${incident.name}: ${process.uptime().toFixed(1)} s`);
        writeFileSync(process.env.EVB_TEST_PROGRESS ?? '/dev/null', ''); // tests/run.sh limits a step, not their sum
        passed++;
    }
    const after = await freshFleetMetrics();
    await Promise.all(incidents.map((one) => scrape(one, after, one.isSilent)));
    for (const incident of incidents.filter((one) => one.cure)) {
        incident.cure();
        await expectViews(views, Object.keys(views), incident, []);
    }
    await Promise.all(incidents.flatMap((one) => one.services).map((one) => stop(one, 'SIGKILL')));
}

const findBrowser = () => process.env.EVB_TEST_CHROMIUM ?? ['chromium', 'chromium-browser', 'google-chrome']
    .flatMap((name) => process.env.PATH.split(delimiter).map((path) => join(path, name))).find(existsSync);

process.on('exit', () => {
    running.forEach((child) => child.kill('SIGKILL'));
    rmSync(folder, { recursive: true, force: true });
});
process.on('SIGTERM', () => process.exit(1));
Object.keys(process.env).filter((name) => /^(EVBUS|REDIS)_/.test(name)).forEach((name) => delete process.env[name]);
Object.assign(process.env, { EVBUS_REDIS_URL: `unix://${socket}`, EVBUS_REDIS_PING_TIMEOUT: '40s',
    EVBUS_REDIS_CONNECT_TIMEOUT: '40s', EVBUS_LEASE_TTL: '60s' });

let browser, passed = 0, failed = 0;
try {
    [browser] = await Promise.all([
        chromium.launch({ executablePath: findBrowser(), chromiumSandbox: process.getuid() !== 0 }), startFleet()]);
    await openDashboard(browser);
    for (const round of rounds)
        await runRound(round);
    expectAlerts(rounds.flat());
    passed++;
} catch (error) {
    console.log(`FAILED: ${error.message}`);
    failed++;
}
await browser?.close();
console.log(`${passed} passed, ${failed} failed`);
process.exit(failed);
