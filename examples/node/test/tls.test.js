// tls.test.js - PEM settings, and NODE_EXTRA_CA_CERTS, which a process reads when it starts.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { Bus } from '../index.js';
import { Redis } from './redis.js';

const module = JSON.stringify(`${import.meta.dirname}/../index.js`);
const redis = new Redis();

/** Returns the path of a file with a self-signed certificate and its key. */
function certificate(name) {
  const path = join(redis.folder, name);
  const words = `req -x509 -newkey ed25519 -nodes -subj /CN=${name} -addext subjectAltName=IP:127.0.0.1`;
  execFileSync('openssl', [...words.split(' '), '-keyout', path, '-out', path], { stdio: 'pipe' });
  return path;
}

async function freePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address();
  await once(server.close(), 'close');
  return port;
}

const [own, other] = ['own', 'other'].map(certificate);
const port = await freePort();
const secure = { 'redis.url': `rediss://127.0.0.1:${port}` };
await redis.start({ 'tls-port': port, 'tls-cert-file': own, 'tls-key-file': own, 'tls-auth-clients': 'no' });

/** Returns "connected", or the error of the first attempt. */
function connect(settings, env) {
  const program = `
    const { Bus } = require(${module});
    process.chdir('/');
    const bus = new Bus(${JSON.stringify({ ...settings, 'redis.connect.timeout': '60s' })});
    setInterval(() => {
      const { connected, last_error } = bus.health().redis;
      if (connected || last_error) process.stdout.write(connected ? 'connected' : last_error), process.exit();
    }, 10);`;
  const options = { cwd: redis.folder, env: { ...process.env, ...env }, encoding: 'utf8', stdio: 'pipe' };
  return execFileSync(process.execPath, ['-e', program], options);
}

test("NODE_EXTRA_CA_CERTS adds to the system's CAs", () => {
  assert.equal(connect(secure, { NODE_EXTRA_CA_CERTS: 'own', SSL_CERT_FILE: other }), 'connected');
  assert.equal(connect(secure, { NODE_EXTRA_CA_CERTS: other, SSL_CERT_FILE: own }), 'connected');
});

test('a setting that names CAs replaces NODE_EXTRA_CA_CERTS', () => {
  for (const setting of [{ 'tls.ca.file': other }, { 'tls.ca.extra': readFileSync(other, 'utf8') }])
    assert.match(connect({ ...secure, ...setting }, { NODE_EXTRA_CA_CERTS: own }), /self-signed/);
});

test('NODE_EXTRA_CA_CERTS is ignored without TLS, or if its file is missing', () => {
  assert.equal(connect(redis.settings, { NODE_EXTRA_CA_CERTS: own }), 'connected');
  assert.equal(connect(secure, { NODE_EXTRA_CA_CERTS: 'missing', SSL_CERT_FILE: own }), 'connected');
});

test('the PEM settings take Buffers', async (t) => {
  const pem = readFileSync(own);
  const bundle = Buffer.concat([Buffer.from('\ufeff'), pem, readFileSync(other)]);
  const client = { 'tls.cert.pem': pem, 'tls.key.pem': new Uint8Array(pem), 'redis.connect.timeout': '60s' };
  for (const name of ['tls.ca.pem', 'tls.ca.extra']) {
    const bus = new Bus({ ...secure, ...client, [name]: bundle });
    t.after(() => bus.close(30_000));
    await bus.connected(30_000);
  }
});

test('a Buffer is refused if it is no PEM, or for another setting', () => {
  const der = execFileSync('openssl', ['x509', '-in', own, '-outform', 'der']);
  assert.throws(() => new Bus({ ...secure, 'tls.ca.pem': der }), /tls\.ca\.pem.*PEM/);
  assert.throws(() => new Bus({ ...secure, 'tls.ca.file': readFileSync(own) }), TypeError);
});

test('an empty file does not select the CAs of the system', () => {
  for (const content of ['\r\n', '\0', '\ufeff', ''])
    assert.throws(
      () => new Bus({ ...secure, 'tls.ca.pem': Buffer.from(content) }).close(),
      /tls\.ca\.pem.*PEM/,
    );
});
