import { describe, expect, it } from 'vitest'
import { createOutbox, type TestOutbox } from '#support/message-engines'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { silentLog } from '../../../../src/core/diagnostics/log.ts'
import { type Clock, systemClock } from '../../../../src/core/time/clock.ts'
import type { Broker, Message } from '../../../../src/messaging/broker/broker.ts'
import { directBroker } from '../../../../src/messaging/broker/direct/direct-broker.ts'
import type { Store } from '../../../../src/store/store.ts'
import { deadLetters } from '../../dead-letters/dead-letters.ts'
import { neighbor, useStore } from '../stores.ts'

describe.each(storeKinds)('messages without a reply on %s', (kind) => {
  let store: Store
  useStore(kind, (opened) => {
    store = opened.store
  })

  /** Simulates a broken connection: if `silent` matches any message, the whole batch gets no reply. */
  const silentBroker = (
    handle: (message: Message) => unknown,
    silent: (message: Message) => boolean,
  ): Broker => {
    const direct = directBroker({ handle })
    return {
      ...direct,
      publish: async (batch, options) =>
        batch.some(silent)
          ? batch.map(() => ({ kind: 'unknown', error: new Error('the link broke') }))
          : direct.publish(batch, options),
    }
  }

  it.each(['k1', null])(
    'a message (key %s) that never gets a reply becomes a dead letter while others are published',
    async (key) => {
      const outbox = createOutbox(store)
      const publish = (n: number, of: string | null = `k${n % 3}`) =>
        publishTo(outbox, { key: of, payload: n })
      for (let n = 0; n < 20; n++) await publish(n, n === 10 ? key : undefined)
      const seen: number[] = []
      await using relay = outbox.relay({
        broker: silentBroker(
          ({ payload }) => seen.push(Number(payload)),
          ({ payload }) => payload === '10',
        ),
        retry: { initialDelayMs: 1, maxDelayMs: 2, maxAttempts: 3 },
      })
      let next = 20
      await until(async () => {
        await publish(next++)
        return relay.stats().deadLetters === 1
      })
      await until(async () => (await outbox.stats()).backlog === 0)
      expect(await deadLetters(store).list()).toMatchObject([{ payload: '10', attempts: 3 }])
      const expected = Array.from({ length: next }, (_, n) => n).filter((n) => n !== 10)
      expect([...seen].sort((a, b) => a - b)).toEqual(expected)
      for (const k of [0, 1, 2]) {
        const ofKey = seen.filter((n) => n % 3 === k)
        expect(ofKey).toEqual([...ofKey].sort((a, b) => a - b))
      }
    },
  )

  it('an outage creates no dead letters, even with maxAttempts 1', async () => {
    const outbox = createOutbox(store)
    for (let n = 0; n < 4; n++) await publishTo(outbox, { key: `k${n % 2}`, payload: n })
    const seen: number[] = []
    let publishes = 0
    await using relay = outbox.relay({
      broker: silentBroker(
        ({ payload }) => seen.push(Number(payload)),
        () => publishes++ < 7,
      ),
      retry: { maxAttempts: 1 },
    })
    await until(() => seen.length === 4)
    expect(relay.stats()).toMatchObject({ deadLetters: 0, retries: 0 })
  })

  it('reports and aborts a `publish` that hangs, and publishes the message again', async () => {
    // Shorten the relay's reply timeout from 30 s to 1 ms.
    const sleep: Clock['sleep'] = (ms, signal) => systemClock.sleep(ms === 30_000 ? 1 : ms, signal)
    const hurried = createOutbox({ ...store, clock: { ...systemClock, sleep } })
    await publishTo(createOutbox(store), { key: 'k', payload: 1 })
    const lines: unknown[] = []
    const log = { ...silentLog, warn: (_message: string, fields?: object) => lines.push(fields) }
    const signals: AbortSignal[] = []
    const broker: Broker = {
      ...directBroker({ handle: () => {} }),
      timeoutMs: 0,
      publish: (_, { signal }) =>
        new Promise((resolve) => signals.push(signal) > 1 && resolve([{ kind: 'stored' }])),
    }
    await using relay = hurried.relay({ broker, log })
    await until(() => lines.length > 0)
    expect(lines[0]).toMatchObject({ messages: 1, err: { code: 'BROKER_UNAVAILABLE', outcome: 'unknown' } })
    expect(relay.health().lastError).toContain('no reply')
    await until(() => relay.stats().relayed === 1)
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, false])
  })

  function publishTo(outbox: TestOutbox, message: { key: string | null; payload: unknown }) {
    const [key, id] = [message.key && neighbor(message.key), neighbor(`m${message.payload}`)]
    return store.transaction((tx) => outbox.publish(tx, { topic: 't', ...message, key, id }))
  }
})
