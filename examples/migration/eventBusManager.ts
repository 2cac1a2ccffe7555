// The calls of a hybrid bus's old manager, on libevbus with wire.format=rishi: see README.md.
// Copy this file over the old one.
import { randomUUID } from 'node:crypto';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { Bus, type Event, type Subscription } from 'evbus';

export interface AppEvent {
  type: string;
  timestamp?: Date;
  correlationId?: string;
  metadata?: any;
  /** userId, organizationId and others. */
  [attribute: string]: unknown;
}

export interface Scope {
  localOnly?: boolean;
  redisOnly?: boolean;
}

/** The history of servers that have not moved yet. Keep the old code for these two functions until they have. */
export interface OldHistory {
  append(event: AppEvent): Promise<unknown>;
  read(type: string, limit: number): Promise<AppEvent[]>;
}

type Source = 'both' | 'redis' | 'local';

const POLL_MS = 50;
const RECONNECT_MS = 2000;

function toAppEvent({
  typedAttributes,
  type,
  time,
  correlation,
  data,
}: Event): AppEvent {
  return {
    ...typedAttributes,
    type,
    timestamp: time,
    correlationId: correlation,
    metadata: data,
  };
}

/** The old manager never fails for lack of room. */
function logIfPartial(error: any): void {
  if (error.code !== 'EVBUS_EPARTIAL') throw error;
  console.error(`evbus: ${error.message}`);
}

/** Newest first, and each event once. */
function merge(events: AppEvent[]): AppEvent[] {
  const timeOf = (event: AppEvent) => new Date(event.timestamp ?? 0).getTime();
  const keyOf = (event: AppEvent) =>
    JSON.stringify([timeOf(event), event.correlationId, event.metadata]);
  return [...new Map(events.map((event) => [keyOf(event), event])).values()]
    .map((event) => ({ ...event, timestamp: new Date(timeOf(event)) }))
    .sort((a, b) => timeOf(b) - timeOf(a));
}

export class EventBusManager {
  readonly bus: Bus;
  oldHistory?: OldHistory;
  #subscriptions = new Map<string, Subscription>();
  #reconnect = { connects: 0, checkedAt: 0, elapsedMs: 0 };

  constructor() {
    const mode =
      process.env.ENABLE_REDIS_EVENTS === 'true' ? 'hybrid' : 'local-only';
    const settings = {
      'wire.format': 'rishi',
      'bus.mode': mode,
      'history.local.events': 1000,
      'publish.wait': 0, // the old manager never waits for room
    };
    const bus = (this.bus = new Bus(settings, { env: true }));
    let hasStarted = false;
    const forward = ({ type, data }: Event) => {
      if (!hasStarted) bus.publish('system.started', {});
      hasStarted = true;
      if (type === 'evbus.mode' || type === 'evbus.stopping')
        bus.publish(type.replace('evbus.', 'system.'), data);
    };
    // One pattern keeps the order, but can begin too late for evbus.started.
    bus.on('evbus.>', forward).unref(); // unref() lets a script end
    bus.on('evbus.started', forward).unref();
  }

  /**
   * An outage begins when an attempt to connect has failed, or reconnecting has taken two seconds. A lost connection
   * alone is none: a serverless function loses its connections while it is suspended.
   */
  #isOutage(): boolean {
    if (this.bus.mode !== 'degraded') return false;
    const { attempts, last_error } = this.bus.health().redis;
    const { connects } = this.bus.stats();
    if (connects === 0) return attempts > 0 || last_error !== null;
    // The loss itself counts as an attempt.
    return attempts > 1 || this.#reconnectingMs(connects) >= RECONNECT_MS;
  }

  /** Long pauses between checks count only in part, because the process may have been suspended. */
  #reconnectingMs(connects: number): number {
    const now = performance.now();
    const last = this.#reconnect;
    const elapsedMs =
      connects === last.connects
        ? last.elapsedMs + Math.min(now - last.checkedAt, 4 * POLL_MS)
        : 0;
    this.#reconnect = { connects, checkedAt: now, elapsedMs };
    return elapsedMs;
  }

  /** Starts the work and waits for it, except in an outage. The result is then undefined. */
  async #unlessOutage<T>(
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T | undefined> {
    const ended = new AbortController();
    const { signal } = ended;
    const outage = async () => {
      await setImmediate(); // an immediate error of the work comes first
      while (!this.#isOutage())
        await setTimeout(POLL_MS, undefined, { signal });
      return undefined;
    };
    try {
      return await Promise.race([work(signal), outage()]);
    } finally {
      ended.abort();
    }
  }

  /** Rejects if Redis is connected but refuses commands, as at maxmemory. The bus would retry without a limit. */
  async #watchRefusals(signal: AbortSignal): Promise<never> {
    for (;;) {
      await setTimeout(2000, undefined, { signal });
      const { connected, last_error } = this.bus.health().redis;
      if (connected && last_error !== null)
        throw new Error(`the event waits in the outbox: ${last_error}`);
    }
  }

  /** Resolves when Redis has the event. In an outage, the event waits in the outbox instead. */
  async publish(event: AppEvent, scope: Scope = {}): Promise<void> {
    try {
      await this.#publish(event, scope);
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      // The old manager sends whatever JSON makes of a value, such as {} for a Set.
      console.error(`evbus: ${error.message}`);
      const { timestamp } = event;
      const lossy = JSON.parse(JSON.stringify(event));
      await this.#publish({ ...lossy, timestamp }, scope);
    }
  }

  async #publish(event: AppEvent, scope: Scope): Promise<void> {
    const {
      type,
      timestamp = new Date(),
      correlationId = randomUUID(),
      metadata,
      ...rest
    } = event;
    const attributes = Object.fromEntries(
      Object.entries(rest).filter(([, value]) => value != null),
    );
    const options = {
      ...scope,
      time: timestamp,
      correlation: correlationId,
      attributes,
    };
    if (scope.localOnly)
      return this.bus
        .publishWaiting(type, metadata, options)
        .catch(logIfPartial);
    await this.#unlessOutage((signal) =>
      Promise.race([
        this.bus
          .publishConfirmed(type, metadata, { ...options, signal })
          .catch(logIfPartial),
        this.#watchRefusals(signal),
      ]),
    );
    const stored = { ...event, timestamp, correlationId };
    await this.#unlessOutage(async () =>
      this.oldHistory?.append(stored).catch(console.error),
    );
  }

  async subscribe(
    type: string,
    handler: (event: AppEvent) => unknown,
    only: Scope = {},
  ): Promise<string[]> {
    const scope = only.localOnly ? 'local' : only.redisOnly ? 'redis' : 'both';
    const subscription = this.bus.on(
      type,
      (event) => handler(toAppEvent(event)),
      { scope },
    );
    const id = randomUUID();
    this.#subscriptions.set(id, subscription);
    // In an outage, it works locally until Redis is back.
    await this.#unlessOutage(() =>
      Promise.allSettled([
        subscription.ready(),
        only.localOnly || this.bus.connected(),
      ]),
    );
    return [id];
  }

  async unsubscribe(ids: string[]): Promise<void> {
    for (const id of ids) {
      this.#subscriptions.get(id)?.close();
      this.#subscriptions.delete(id);
    }
  }

  /** In an outage, returns the events in local memory. */
  async getEventHistory(
    type: string,
    limit = 50,
    source: Source = 'both',
  ): Promise<AppEvent[]> {
    const read = async (source: Source) =>
      (await this.bus.history({ type, limit, source })).map(toAppEvent);
    if (source === 'local' || this.#isOutage()) return read('local');
    const found = await this.#unlessOutage(async (signal) => {
      const readConnected = async () => {
        while (this.bus.mode === 'degraded')
          await setTimeout(POLL_MS, undefined, { signal });
        return read(source);
      };
      // After a suspension, the bus may notice the loss only during the query.
      const events = await readConnected().catch((error) => {
        if (error.code !== 'EVBUS_EAWAY') throw error;
        return readConnected();
      });
      if (!this.oldHistory) return events;
      const old = await this.oldHistory.read(type, limit);
      return merge([...old, ...events]).slice(0, limit);
    }).catch((error) => {
      if (error.code !== 'EVBUS_EAWAY' && error.code !== 'EVBUS_ETIMEDOUT')
        throw error;
    });
    return found ?? read('local');
  }

  async getSystemStats() {
    const { mode, redis, subscriptions } = this.bus.health();
    return {
      stats: {
        mode: mode === 'degraded' ? 'local-only' : mode,
        redisHealth: redis,
        subscriptions,
      },
    };
  }

  async healthCheck() {
    return this.bus.health();
  }

  /** Logs events that could not be sent, as in an outage. */
  shutdown(): Promise<void> {
    return this.bus
      .close()
      .catch(({ message }) => console.error(`evbus: ${message}`));
  }
}

export const eventBusManager = new EventBusManager();
