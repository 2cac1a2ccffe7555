// types.cts - checked by tsc as a CommonJS module, and never run.
import { Bus } from '../evbus.js';
import type { Event, EventFor, HandlerOptions, SubscribeOptions, Subscription } from '../evbus.js';

interface Events {
  'task.created': { id: number };
  'task.named': string;
  'task.step.done': boolean;
  tick: void;
  'price.of': (item: string) => { eur: number };
}

/** Compiles only if the value has exactly this type. */
declare function exactly<Expected>(): <Actual>(
  value: Actual,
  ...same: (<T>() => T extends Actual ? 1 : 2) extends <T>() => T extends Expected ? 1 : 2 ? [] : [never]
) => void;

export async function typed(bus: Bus<Events>) {
  bus.publish('task.created', { id: 7 }, { delay: undefined });
  bus.publish('tick');
  // @ts-expect-error: wrong data
  bus.publish('task.created', { id: '7' });
  // @ts-expect-error: no data
  bus.publish('task.created');
  // @ts-expect-error: unknown type
  await bus.publishConfirmed('task.craeted', { id: 7 });
  // @ts-expect-error: unknown type
  bus.on('task.craeted', () => {});
  // @ts-expect-error: unknown option
  bus.on('tick', () => {}, { gruop: 'a' });

  bus.on('task.created', ({ data }) => exactly<{ id: number }>()(data), { group: 'a' });
  bus.on('task.*', ({ type }) => exactly<'task.created' | 'task.named'>()(type));
  bus.on('task.>', ({ type }) => exactly<'task.created' | 'task.named' | 'task.step.done'>()(type));
  bus.on('*.*.done', ({ data }) => exactly<boolean>()(data));
  bus.on('*', ({ type }) => exactly<'tick'>()(type));
  bus.on('>', (event) => event.type === 'task.named' && exactly<string>()(event.data));
  bus.on('tick', ({ type }) => exactly<'tick' | 'evbus.poll'>()(type), { leader: 'a' });
  bus.on('tick', ({ type }) => exactly<'tick' | 'evbus.poll'>()(type), { poll: 5000 });
  bus.on('tick', ({ type }) => exactly<'tick'>()(type), { poll: false, leader: null });
  bus.on('evbus.mode', ({ data }) => exactly<any>()(data));
  bus.on('task.created.dead', (letter) => bus.retryDead(letter));
  bus.on('task.named', (event: EventFor<Events, 'task.named'>) => bus.publish(event));
  for await (const { data } of bus.subscribe('task.named')) exactly<string>()(data);

  bus.respond('price.of', async ({ data }) => ({ eur: data.length }));
  // @ts-expect-error: wrong reply
  bus.respond('price.of', () => 3);
  exactly<{ eur: number }>()((await bus.request('price.of', 'tea')).data);
  new Bus().metrics(bus);
}

export async function untyped(bus: Bus, type: string, data: unknown) {
  bus.publish(type);
  bus.publish(type, data, { ttl: 1 });
  bus.on(type, (event) => exactly<Event>()(event), { poll: true });
  bus.respond(type, () => data);
  exactly<Subscription>()(bus.subscribe('task.*'));
  exactly<Event>()(await bus.request('price.of'));
  const wrapper: {
    publish(type: string, data?: unknown): void;
    on(pattern: string, handler: (event: Event) => unknown): Subscription;
  } = bus;
  return [wrapper, new Bus({ 'redis.url': process.env.REDIS_URL })];
}

export function generic<Type extends 'a' | 'b', Reply>(bus: Bus, type: Type, reply: () => Reply) {
  bus.respond(type, reply);
  bus.respond(`${type}.later`, async () => reply());
  bus.publish(type, reply());
  return bus.request(type, reply());
}

export function named(bus: InstanceType<typeof Bus>, unknown: unknown) {
  exactly<Bus>()(bus);
  bus.publish('shop.open', 1);
  if (unknown instanceof Bus) unknown.respond('price.of', ({ data }) => data.item);
}

export function anyMap<Map extends object>(bus: Bus<Map>, plain: Bus<object>) {
  return new Bus<Map>().metrics(bus, plain);
}

export class Subclass extends Bus {
  override on(pattern: string, handler: (event: Event) => unknown): Subscription {
    return super.on(pattern, handler);
  }

  override request(type: string, data?: unknown): Promise<Event> {
    return super.request(type, data);
  }
}

export class SubclassWithOptions extends Bus {
  override on(pattern: string, handler: (event: Event) => unknown, options?: HandlerOptions) {
    return super.on(pattern, handler, options);
  }

  override subscribe(pattern: string, options?: SubscribeOptions) {
    return super.subscribe(pattern, options);
  }
}

export function fake(subscription: Subscription): Pick<Bus, 'on' | 'subscribe'> {
  return {
    on: (_pattern: string, _handler: (event: Event) => unknown, _options?: HandlerOptions) => subscription,
    subscribe: (_pattern: string, _options?: SubscribeOptions) => subscription,
  };
}

export function inGroup(bus: Bus<Events>): Bus<Events>['subscribe'] {
  return (pattern, options) => bus.subscribe(pattern, { ...options, group: 'a' });
}

export interface DerivedOptions extends NonNullable<Parameters<Bus['on']>[2]> {
  tenant?: string;
}

export async function usualArguments() {
  const bus = new Bus('memory://');
  bus.publish('mail', 1, { delay: '1h', ttl: new Date(), due: null });
  bus.on('mail', (job) => job.nack('5s'), { group: null, poll: false });
  await bus.request('price.of', 'tea', { timeout: '2s', signal: AbortSignal.abort() });
  await bus.history({ since: null });
  // @ts-expect-error: false is no name
  bus.subscribe('mail', { durable: false });
  // @ts-expect-error: a handler needs on()
  bus.subscribe('mail', () => {});
  await bus.close(process.env.GRACE_MS);
}

export async function disposable() {
  await using bus = new Bus<Events>();
  using other = new Bus();
  await using handler = bus.on('tick', () => {});
  using loop = bus.subscribe('task.named');
  for await (const { data } of loop) exactly<string>()(data);
  return [other.mode, handler.pattern];
}
