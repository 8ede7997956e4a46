import type { Broker, OwnTransaction } from 'holdfast'
import { privateSideOf } from '../fault-hooks.ts'
import type { Hf } from '../shared/open-holdfast.ts'

/** The mechanisms that `--without` can disable. */
export const MECHANISMS = ['transaction', 'outbox', 'inbox', 'compensate', 'lock', 'version'] as const
export type Mechanism = (typeof MECHANISMS)[number]

/** The anomaly that must appear when each mechanism is disabled. */
export const PREVENTS = {
  transaction: 'moneyCreatedOrLost',
  outbox: 'eventsLost',
  inbox: 'chargedTwice',
  compensate: 'halfDone',
  lock: 'dishesOversold',
  version: 'outdatedPrice',
} as const satisfies Record<Mechanism, string>

/**
 * `--without transaction`: commits each statement separately, as if every query went directly to the pool.
 * `maybeDisconnect` runs after each statement and may throw to simulate a lost connection.
 */
export function withAutocommit(tx: OwnTransaction, maybeDisconnect: () => void): OwnTransaction {
  // The public methods reject COMMIT and BEGIN inside a transaction. `runWrites` bypasses that check.
  const open = privateSideOf(tx)
  const run = (text: string): Promise<unknown> => open.runWrites([{ text, values: [], prepare: false }])
  const autocommit =
    <Arguments extends unknown[], Result>(perform: (...given: Arguments) => Promise<Result>) =>
    async (...given: Arguments): Promise<Result> => {
      const result = await perform(...given)
      await run('commit')
      await run(open.store.dialect.singleWriter ? 'begin immediate' : 'begin')
      maybeDisconnect()
      return result
    }
  const wrapped: OwnTransaction & Pick<typeof open, 'joined' | 'store' | 'beforeCommit'> = {
    joined: false,
    store: open.store,
    signal: tx.signal,
    attempt: tx.attempt,
    query: autocommit(tx.query.bind(tx)) as OwnTransaction['query'],
    execute: autocommit(tx.execute.bind(tx)) as OwnTransaction['execute'],
    lockRows: autocommit(tx.lockRows.bind(tx)) as OwnTransaction['lockRows'],
    beforeCommit: open.beforeCommit.bind(tx),
    afterCommit: tx.afterCommit.bind(tx),
    transaction: (work) => work(withAutocommit(tx, maybeDisconnect)),
  }
  return wrapped
}

/** `--without outbox`: sends the event after the commit. A crash between commit and send loses the event. */
export function withoutOutbox(hf: Hf, broker: Broker): Hf {
  return {
    ...hf,
    topic: (topic, definition) => ({
      ...hf.topic(topic, definition),
      async publish(tx: OwnTransaction, type, data) {
        const id = crypto.randomUUID()
        const payload = JSON.stringify({ type, data })
        const message = {
          id,
          topic,
          key: definition.key(data as never),
          payload,
          headers: {},
          publishedAtMs: Date.now(),
        }
        tx.afterCommit(
          async () => void (await broker.publish([message], { signal: AbortSignal.timeout(5_000) })),
        )
        return { id }
      },
    }),
  }
}

/** `--without inbox`: assigns a new id to each delivery, so that the inbox cannot detect duplicates. */
export function withoutDeduplication(broker: Broker): Broker {
  return {
    name: broker.name,
    ...(broker.identify && { identify: broker.identify.bind(broker) }),
    partitionsOf: (group) => broker.partitionsOf(group),
    publish: (batch, options) => broker.publish(batch, options),
    subscribe: (subscription, deliver) =>
      broker.subscribe(subscription, (delivery) =>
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
