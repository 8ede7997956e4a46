import { describe, expect, it } from 'vitest'
import { startConsumer } from '#support/message-engines'
import { inThisRun } from '#support/stores'
import { LONG_WAIT_MS } from '#support/time/limits'
import { memoryBroker, testMessage } from '../../../src/api/testing/index.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import type { Broker, Message } from '../../../src/messaging/broker/broker.ts'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import { putDeadLetter } from '../../../src/messaging/dead-letters/insert-dead-letter.ts'
import { restoreRequest, takeRequest } from '../../../src/messaging/inbox/dead-letter-statements.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { untilIdle } from '../idle.ts'
import { applied, apply, stores } from './stores.ts'

const quick = {
  topic: 'paid',
  group: 'ledger',
  ttlMs: 10_000, // no test waits for a lease to expire
  retry: { initialDelayMs: 5, maxDelayMs: 20, maxAttempts: 2 },
  log: silentLog,
}

const send = (broker: Broker, messages: readonly Message[]) =>
  broker.publish(messages, { signal: AbortSignal.timeout(LONG_WAIT_MS) })

const reasons = async (store: Store): Promise<string[]> =>
  (await store.query<{ reason: string }>('select reason from holdfast_dead_letter')).map((row) => row.reason)

describe.each(inThisRun(stores))('a consumer with unusual failures on $name', ({ open }) => {
  it('does not treat messages without an id as duplicates, even if their content is equal', async () => {
    await using opened = await open()
    await using broker = memoryBroker({ partitions: 1 })
    const foreign = (payload: string): Message => ({
      ...testMessage({ id: '', topic: 'paid' }),
      payload,
      headers: undefined as never,
      publishedAtMs: Number.NaN,
    })
    await send(broker, [foreign('"a"'), foreign('"a"'), testMessage({ id: 'ours', topic: 'paid' })])
    await using consumer = startConsumer(opened.store, {
      broker,
      ...quick,
      handler: (tx, { id }) => tx.execute(apply(id, id)),
    })
    await untilIdle(consumer, { idleMs: 50 })
    expect(await applied(opened.store)).toHaveLength(3)
    expect(await reasons(opened.store)).toEqual([])
  })

  it('keeps its partition if a handler throws STALE_EPOCH for another lease', async () => {
    await using opened = await open()
    await using broker = memoryBroker({ partitions: 1 })
    await send(broker, [testMessage({ id: 'm', topic: 'paid' })])
    await using consumer = startConsumer(opened.store, {
      broker,
      ...quick,
      handler: async () => {
        throw new HoldfastError('STALE_EPOCH', {
          subject: 'lease of the handler',
          presented: 1n,
          current: 2n,
        })
      },
    })
    await untilIdle(consumer, { idleMs: 200 })
    expect(await reasons(opened.store)).toEqual([expect.stringContaining('lease of the handler')])
  })

  it('remembers that the previous consumer crashed, even if subscribing fails at first', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 1 })
    await send(broker, [testMessage({ id: 'm', topic: 'paid' })])
    await store.execute(
      sql`insert into holdfast_inbox_session (scope, partition_no, owner) values ('inbox/ledger/paid', 0, 'killed')`,
    )
    let refusals = 2
    const counted: number[] = []
    await using consumer = startConsumer(store, {
      broker: {
        ...broker,
        subscribe: (...given) =>
          refusals-- > 0 ? Promise.reject(new Error('not yet')) : broker.subscribe(...given),
      },
      ...quick,
      handler: async (tx) => {
        counted.push((await tx.query('select attempts from holdfast_inbox_attempt')).length)
      },
    })
    await untilIdle(consumer, { idleMs: 50 })
    expect(counted).toEqual([1])
    await consumer.stop()
    expect(await store.query('select owner from holdfast_inbox_session')).toEqual([])
  })

  it("restoreRequest undoes a consumer's claim on a retried dead letter, and changes nothing if there was no claim", async () => {
    await using opened = await open()
    const { store } = opened
    const id = await store.transaction((tx) =>
      putDeadLetter(tx, { source: 'inbox/ledger', message: testMessage(), attempts: 3, error: 'broken' }),
    )
    const readDeadLetters = () => store.query('select attempts, retry_requested from holdfast_dead_letter')
    await store.execute('update holdfast_dead_letter set retry_requested = 1')
    await store.transaction((tx) => restoreRequest(tx, { id, isOvertaken: false }))
    expect(await readDeadLetters()).toEqual([{ attempts: 3, retry_requested: 1 }])
    expect(await takeRequest(store, { id, isOvertaken: false }, AbortSignal.timeout(LONG_WAIT_MS))).toBe(true)
    await store.transaction((tx) => restoreRequest(tx, { id, isOvertaken: false }))
    expect(await readDeadLetters()).toEqual([{ attempts: 3, retry_requested: 1 }])
  })
})

describe.each(stores.slice(0, 1))('a misconfigured consumer on $name', ({ open }) => {
  it('fails if the broker does not support subscriptions', async () => {
    await using opened = await open()
    const consumer = startConsumer(opened.store, {
      broker: directBroker({ handle: () => {} }),
      ...quick,
      handler: async () => {},
    })
    await expect(consumer.done).rejects.toMatchObject({ code: 'UNSUPPORTED' })
  })
})
