// The calls of a hybrid bus's old manager, on libevbus with wire.format=rishi: see README.md.
// Copy this file over the old one.
import { randomUUID } from 'node:crypto';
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

  constructor() {
    const mode =
      process.env.ENABLE_REDIS_EVENTS === 'true' ? 'hybrid' : 'local-only';
    const settings = {
      'wire.format': 'rishi',
      'bus.mode': mode,
      'history.local.events': 1000,
    };
    const bus = (this.bus = new Bus(settings, { env: true }));
    for (const name of ['started', 'stopping', 'mode']) {
      bus.on(`evbus.${name}`, ({ data }) =>
        bus.publish(`system.${name}`, data),
      );
    }
  }

  async publish(event: AppEvent, scope: Scope = {}): Promise<void> {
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
    this.bus.publish(type, metadata, {
      ...scope,
      time: timestamp,
      correlation: correlationId,
      attributes,
    });
    if (scope.localOnly) return;
    this.oldHistory
      ?.append({ ...event, timestamp, correlationId })
      .catch(console.error);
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
    await Promise.allSettled([
      subscription.ready(),
      only.localOnly || this.bus.connected(),
    ]);
    return [id];
  }

  async unsubscribe(ids: string[]): Promise<void> {
    for (const id of ids) {
      this.#subscriptions.get(id)?.close();
      this.#subscriptions.delete(id);
    }
  }

  async getEventHistory(
    type: string,
    limit = 50,
    source: Source = 'both',
  ): Promise<AppEvent[]> {
    const events = (await this.bus.history({ type, limit, source })).map(
      toAppEvent,
    );
    if (!this.oldHistory || source === 'local') return events;
    return merge([
      ...(await this.oldHistory.read(type, limit)),
      ...events,
    ]).slice(0, limit);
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

  shutdown(): Promise<void> {
    return this.bus.close();
  }
}

export const eventBusManager = new EventBusManager();
