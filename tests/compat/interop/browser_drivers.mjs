// browser_drivers.mjs - one interface to Chromium, Firefox and WebKitGTK, for browsers.mjs.
// EVB_TEST_CHROMIUM, EVB_TEST_FIREFOX: the browser, if it is not in PATH.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chromium } from 'playwright-core';
import puppeteer from 'puppeteer-core';

/**
 * @typedef {object} Page has its own cookies and connections
 * @property {(script: string) => Promise<any>} evaluate returns the value of the last expression
 * @property {(selector: string) => Promise<unknown>} click
 * @property {() => Promise<unknown>} close
 */
/** @typedef {{open: (url: string) => Promise<Page>, close: () => Promise<unknown>}} Browser */
/**
 * @typedef {object} Host what the test provides
 * @property {(...names: string[]) => string} findProgram
 * @property {<T>(check: () => T) => Promise<Awaited<T>>} eventually
 * @property {() => string} freePort
 * @property {string} folder for temporary files
 * @property {number} deadlineMs
 */

// Both libraries turn off updates, telemetry and the like. Without a proxy and name lookup, the rest reaches no host either.

/** @type {(host: Host) => Promise<Browser>} */
async function launchChromium({ findProgram, deadlineMs }) {
    const browser = await chromium.launch({
        executablePath: process.env.EVB_TEST_CHROMIUM ?? findProgram('chromium', 'chromium-browser', 'google-chrome'),
        chromiumSandbox: process.getuid?.() !== 0,
        args: ['--disable-background-networking', '--disable-quic', '--no-proxy-server',
            '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
    });
    return {
        async open(url) {
            const page = await browser.newPage({ ignoreHTTPSErrors: true });
            page.setDefaultTimeout(deadlineMs);
            await page.goto(url);
            return {
                evaluate: (script) => page.evaluate(script),
                click: (selector) => page.click(selector),
                close: () => page.close(),
            };
        },
        close: () => browser.close(),
    };
}

/**
 * Playwright sends commands that Firefox ESR does not know.
 * @type {(host: Host) => Promise<Browser>}
 */
async function launchFirefox({ findProgram, deadlineMs }) {
    const browser = await puppeteer.launch({
        browser: 'firefox',
        executablePath: process.env.EVB_TEST_FIREFOX ?? findProgram('firefox-esr', 'firefox'),
        acceptInsecureCerts: true,
        timeout: deadlineMs,
        extraPrefsFirefox: {
            'network.captive-portal-service.enabled': false,
            'network.connectivity-service.enabled': false,
            'network.dns.disabled': true,
            'network.proxy.type': 0,
            'network.trr.mode': 5,
        },
    });
    return {
        async open(url) {
            const context = await browser.createBrowserContext();
            const page = await context.newPage();
            page.setDefaultTimeout(deadlineMs);
            await page.goto(url);
            return {
                evaluate: (script) => page.evaluate(script),
                async click(selector) {
                    await page.bringToFront(); // a locator waits for frames, which a hidden page does not get
                    await page.locator(selector).click();
                },
                close: () => context.close(),
            };
        },
        close: () => browser.close(),
    };
}

/**
 * Sends a command of the W3C WebDriver protocol.
 * @type {(method: string, url: string, body?: object) => Promise<any>}
 */
async function command(method, url, body) {
    const response = await fetch(url, { method, body: body && JSON.stringify(body) });
    const { value } = await response.json();
    if (!response.ok)
        throw new Error(`${method} ${url}: ${value.error}: ${value.message}`);
    return value;
}

/**
 * A driver serves one session, so each page has its own.
 * @type {(url: string, display: string, host: Host) => Promise<Page>}
 */
async function openInWebKit(url, display, { findProgram, eventually, freePort, folder, deadlineMs }) {
    const port = freePort();
    const driver = spawn(findProgram('WebKitWebDriver'), ['--host=127.0.0.1', `--port=${port}`], {
        env: { DISPLAY: display, HOME: folder, NO_AT_BRIDGE: '1', WEBKIT_DISABLE_COMPOSITING_MODE: '1' },
        stdio: 'ignore',
    });
    process.on('exit', () => driver.kill());
    await eventually(() => command('GET', `http://127.0.0.1:${port}/status`));

    const timeouts = { script: null, implicit: deadlineMs }; // a limit for scripts would use the page's setTimeout()
    const capabilities = { alwaysMatch: { acceptInsecureCerts: true, proxy: { proxyType: 'direct' }, timeouts } };
    const { sessionId } = await command('POST', `http://127.0.0.1:${port}/session`, { capabilities });
    const session = `http://127.0.0.1:${port}/session/${sessionId}`;
    await command('POST', `${session}/url`, { url });
    return {
        evaluate: (script) => command('POST', `${session}/execute/sync`, { script: 'return (0, eval)(arguments[0])', args: [script] }),
        async click(selector) {
            const element = await command('POST', `${session}/element`, { using: 'css selector', value: selector });
            await command('POST', `${session}/element/${Object.values(element)[0]}/click`, {});
        },
        async close() {
            await command('DELETE', session);
            driver.kill();
        },
    };
}

/**
 * Playwright controls only its own build of WebKit. WebKitGTK has no headless mode, so it gets a virtual display.
 * @type {(host: Host) => Promise<Browser>}
 */
async function launchWebKit(host) {
    const xvfb = spawn(host.findProgram('Xvfb'), ['-displayfd', '1', '-nolisten', 'tcp', '-noreset'],
        { stdio: ['ignore', 'pipe', 'ignore'] });
    process.on('exit', () => xvfb.kill()); // this also ends the browsers
    const [number] = await once(xvfb.stdout, 'data', { signal: AbortSignal.timeout(host.deadlineMs) });
    return { open: (url) => openInWebKit(url, `:${parseInt(number)}`, host), close: async () => xvfb.kill() };
}

/** @type {Record<string, (host: Host) => Promise<Browser>>} by the name of the test program */
export const launchers = { browser_chromium: launchChromium, browser_firefox: launchFirefox, browser_webkit: launchWebKit };
