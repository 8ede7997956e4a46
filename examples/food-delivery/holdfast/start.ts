import type { Broker, Delivery } from 'holdfast/legacy'
import type { Event, ServiceName, Topic } from '../shared/domain.ts'
import type { Service } from '../shared/service.ts'
import type { HoldfastContext, HoldfastService } from './context.ts'
import { delivery } from './delivery.ts'
import { order } from './order.ts'
import { payment } from './payment.ts'
import { restaurant } from './restaurant.ts'
import { type RuntimeOptions, startRuntime } from './runtime.ts'
import { type Mechanism, withAutocommit } from './without.ts'

const SERVICES: Readonly<Record<ServiceName, HoldfastService>> = { order, payment, restaurant, delivery }

export interface HoldfastOptions extends Pick<RuntimeOptions, 'database' | 'broker' | 'losesCommit'> {
  readonly without: Mechanism | undefined
}

/** Starts a service of the Holdfast version. */
export async function startHoldfast(name: ServiceName, options: HoldfastOptions): Promise<Service> {
  const { without, ...given } = options
  const { broker, losesCommit } = given
  const maybeDisconnect = (): void => {
    if (losesCommit?.(1) !== undefined) throw new Error('connection lost')
  }
  const runtime = await startRuntime({
    ...given,
    ...(without === 'transaction' ? { around: (tx) => withAutocommit(tx, maybeDisconnect) } : {}),
  })
  const { store, outbox, transaction, read } = runtime
  const source = without === 'inbox' ? withoutDeduplication(broker) : broker
  const context: HoldfastContext = {
    store,
    without,
    transaction,
    read,
    publish:
      without === 'outbox'
        ? async (tx, topic, event) => tx.afterCommit(() => sendDirectly(broker, topic, event))
        : (tx, topic, event) => outbox.publish(tx, { topic, key: event.orderId, payload: event }),
    on: (topic, group, handle) =>
      runtime.on<never>(topic, group, (tx, { payload }) => handle(tx, payload), source),
  }
  const service = SERVICES[name](context)
  return {
    routes: service.routes,
    inFlight: async () => (await runtime.inFlight()) + ((await service.inFlight?.()) ?? 0),
    async stop() {
      await service.stop?.()
      await runtime.stop()
    },
  }
}

/** `--without outbox`: sends the event after the commit. A crash between commit and send loses the event. */
async function sendDirectly(broker: Broker, topic: Topic, event: Event): Promise<void> {
  const message = {
    id: crypto.randomUUID(),
    topic,
    key: event.orderId,
    payload: JSON.stringify(event),
    headers: {},
    publishedAtMs: Date.now(),
  }
  await broker.publish([message], { signal: AbortSignal.timeout(5_000) })
}

/** `--without inbox`: assigns a new id to each delivery, so that the inbox cannot detect duplicates. */
function withoutDeduplication(broker: Broker): Broker {
  return {
    name: broker.name,
    partitions: broker.partitions,
    publish: (batch, options) => broker.publish(batch, options),
    subscribe: (subscription, deliver) =>
      broker.subscribe(subscription, (delivery: Delivery) =>
        deliver({
          redelivered: delivery.redelivered,
          ack: () => delivery.ack(),
          release: () => delivery.release(),
          message: { ...delivery.message, id: crypto.randomUUID() },
        }),
      ),
    close: () => broker.close(),
    [Symbol.asyncDispose]: () => broker.close(),
  }
}
