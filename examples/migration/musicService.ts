// One pod of a service, for wire.format=aiponge: see README.md.
//     REDIS_URL=redis://127.0.0.1 node musicService.ts 3000
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Bus, type Event } from 'evbus';

const line = (level: string) => (message: string) =>
  console.log(JSON.stringify({ level, message }));
const logger = { error: line('error'), warn: line('warn'), info: line('info') };
const templates = new Map<string, string>();

function reloadProvider({ data }: Event): void {
  if (!data.providerId) throw new Error('no providerId');
  logger.info(`Provider reloaded: ${data.providerId}`);
}

const settings = {
  'bus.name': 'music-service',
  'wire.format': 'aiponge',
  'cluster.sharding': 'no', // in a Cluster, keep channel and lock names
  'metrics.prefix': 'aiponge_music_service_event_bus',
  'log.level': 'info',
};
const bus = new Bus(settings, { env: true, logger });

// Every pod clears its cache, but only one reloads the provider.
bus.on('config.template.invalidated', ({ data }) =>
  templates.delete(data.templateId),
);
bus.on('evbus.gap', () => {
  templates.clear(); // invalidations may have been lost
  logger.info('Template cache cleared');
});
bus.on('config.provider.invalidated', reloadProvider, {
  claim: 'music-service',
});

function recordEvent(data: object): void {
  try {
    bus.publish('analytics.events', data, { batch: true });
  } catch (error) {
    logger.warn(String(error)); // analytics must not fail a request
  }
}

const server = createServer(({ url }, response) => {
  if (bus.mode === 'closed') return response.writeHead(503).end();
  if (url === '/metrics') return response.end(bus.metrics());
  if (url === '/health/ready' && !bus.isReady()) response.statusCode = 503;
  const health = bus.health();
  const { eventBus } = health.checks;
  eventBus.redisEnabled = eventBus.connected; // as existing alerts expect
  return response.end(JSON.stringify(health));
});
process.once('SIGTERM', async () => {
  // In an outage, close() reports the events that it could not send.
  await bus.close().catch(({ message }) => logger.error(message));
  server.close();
  server.closeAllConnections();
});

server.listen(Number(process.argv[2]), '127.0.0.1', () => {
  recordEvent({ name: 'pod.started' });
  const { port } = server.address() as AddressInfo;
  logger.info(`listening on 127.0.0.1:${port}`);
});
