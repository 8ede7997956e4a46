import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, it } from 'vitest'
import { createOutbox, type TestOutbox, type TestRelayOptions } from '#support/message-engines'
import { fc } from '#support/random/fast-check'
import { openStoreAt } from '#support/store-at'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { HoldfastError } from '../../../../src/core/errors/errors.ts'
import { LINGER_MS } from '../../../../src/core/time/poll-interval.ts'
import type { Broker, Message } from '../../../../src/messaging/broker/broker.ts'
import { directBroker } from '../../../../src/messaging/broker/direct/direct-broker.ts'
import { sql } from '../../../../src/store/sql/sql.ts'
import type { Store } from '../../../../src/store/store.ts'
import { adminOf } from '../../../admin/on-store.ts'
import { deadLetters } from '../../dead-letters/dead-letters.ts'
import { relayAll } from '../../idle.ts'
import { countRows, neighbor, useStore } from '../stores.ts'

describe.each(storeKinds)('relay on %s', (kind) => {
  let store: Store
  let at: string
  useStore(kind, (opened) => {
    ;({ store, at } = opened)
  })

  const retry = { initialDelayMs: 1, maxDelayMs: 2 }
  const broker = (handle: (message: Message) => unknown): Broker => directBroker({ handle })
  const drain = (
    outbox: TestOutbox,
    handle: (message: Message) => unknown,
    more: Partial<TestRelayOptions> = {},
  ) => relayAll(store, outbox, { broker: broker(handle), retry, ...more })
  const publish = (
    outbox: TestOutbox,
    messages: readonly { topic?: string; key?: string | null; payload: unknown }[],
  ) =>
    store.transaction(async (tx) => {
      for (const message of messages) await outbox.publish(tx, { topic: 't', ...message })
    })
  const count = (n: number, of: (i: number) => { topic?: string; key?: string | null; payload: unknown }) =>
    Array.from({ length: n }, (_, i) => of(i))

  it('publishes a message unchanged and deletes its row', async () => {
    const outbox = createOutbox(store)
    const seen: Message[] = []
    await store.transaction(async (tx) => {
      await outbox.publish(tx, {
        topic: 'a',
        key: 'k',
        id: 'i',
        payload: { n: [1] },
        headers: { baggage: 'x=y' },
      })
    })
    const { relayed } = await drain(outbox, (message) => seen.push(message))
    expect(relayed).toBe(1)
    expect(seen).toEqual([
      {
        id: 'i',
        topic: 'a',
        key: 'k',
        payload: '{"n":[1]}',
        headers: { baggage: 'x=y' },
        publishedAtMs: expect.any(Number),
      },
    ])
    expect(Math.abs(Date.now() - (seen[0]?.publishedAtMs ?? 0))).toBeLessThan(60_000)
    expect(await countRows(store, 'outbox')).toBe(0)
  })

  it('turns a message that the broker never accepts into a dead letter, and sends the next of its key', async () => {
    const outbox = createOutbox(store)
    const seen: string[] = []
    await publish(
      outbox,
      count(3, (payload) => ({ key: 'k', payload })),
    )
    await drain(
      outbox,
      ({ payload }) => {
        seen.push(payload)
        if (payload === '1') throw new HoldfastError('MESSAGE_INVALID', { reason: 'never' })
      },
      { retry: { initialDelayMs: 60_000, maxDelayMs: 60_000 } },
    )
    expect(seen).toEqual(['0', '1', '2'])
    expect(await countRows(store, 'dead_letter')).toBe(1)
  })

  it('marks a dead letter as overtaken once it sends a later message of its key, also after a restart', async () => {
    const outbox = createOutbox(store)
    const refuse = ({ payload }: Message) => {
      if (payload === '0') throw new HoldfastError('MESSAGE_INVALID', { reason: 'never' })
    }
    await publish(outbox, [...[...'abc'].map((key) => ({ key, payload: 0 })), { key: 'a', payload: 1 }])
    await drain(outbox, refuse)
    await publish(outbox, [{ key: 'b', payload: 1 }])
    await drain(outbox, refuse)
    const overtaken = await store.read(sql`
      select message_key from ${store.table('dead_letter')} where is_overtaken = 1 order by message_key`)
    expect(overtaken).toEqual([{ message_key: 'a' }, { message_key: 'b' }])
  })

  it('marks a message that an operator has given up as overtaken by the one behind it', async () => {
    const outbox = createOutbox(store)
    const seen: string[] = []
    await publish(
      outbox,
      count(2, (payload) => ({ key: 'k', payload })),
    )
    await using _relay = outbox.relay({
      broker: broker(({ payload }) =>
        payload === '0' ? Promise.reject(new Error('no')) : seen.push(payload),
      ),
      retry: { initialDelayMs: 60_000, maxDelayMs: 60_000 },
    })
    const admin = adminOf(store)
    const giveUp = { action: 'messages.give-up', filter: { all: true } } as const
    await until(async () => (await admin.run(giveUp, { actor: 'ann' })).ids.length > 0)
    await until(() => seen.length === 1)
    expect((await admin.deadLetters())?.items).toMatchObject([{ isOvertaken: true }])
  })

  it('is woken by a commit of its own process, long before the next poll', async () => {
    const outbox = createOutbox(store)
    const seen: Message[] = []
    await using relay = outbox.relay({
      broker: broker((message) => seen.push(message)),
      minPollIntervalMs: 60_000,
      maxPollIntervalMs: 60_000,
    })
    await relay.ready
    // Publish through a second `TestOutbox` object for the same outbox, as another module would.
    await publish(createOutbox(store), [{ payload: 1 }])
    await until(() => seen.length === 1)
    await until(() => relay.stats().inFlight === 0)
  })

  it('calls the handler outside of the asynchronous context of the request that published', async () => {
    const context = new AsyncLocalStorage<string>()
    const outbox = createOutbox(store)
    const contexts: unknown[] = []
    await using relay = outbox.relay({ broker: broker(() => contexts.push(context.getStore())) })
    await relay.ready
    await context.run('a request', () => publish(outbox, [{ payload: 1 }]))
    await until(() => contexts.length === 1)
    expect(contexts).toEqual([undefined])
  })

  it('finds messages of other processes by polling, and keeps polling afterwards', async () => {
    const outbox = createOutbox(store)
    await using other = await openStoreAt(at)
    const seen: Message[] = []
    await using relay = outbox.relay({
      broker: broker((message) => seen.push(message)),
      minPollIntervalMs: 2,
      maxPollIntervalMs: 50,
    })
    await other.store.transaction((tx) => createOutbox(other.store).publish(tx, { topic: 't', payload: 1 }))
    await until(() => seen.length === 1)
    await until(() => relay.stats().emptyReads > 10)
  })

  it('does not poll faster if a poll finds a message of its own process', async () => {
    const outbox = createOutbox(store)
    const seen: Message[] = []
    await using relay = outbox.relay({
      broker: broker((message) => seen.push(message)),
      minPollIntervalMs: 1,
    })
    const emptyReads = () => relay.stats().emptyReads
    await until(() => emptyReads() > 3)
    await store.transaction(async (tx) => {
      // This hook delays the hook that wakes the relay, so only a poll can find the message.
      tx.afterCommit(async () => void (await until(() => seen.length === 1)))
      await outbox.publish(tx, { topic: 't', payload: 1 })
    })
    const [beganMs, before] = [store.clock.monotonic(), emptyReads()]
    await until(() => emptyReads() >= before + 6)
    // If the relay had switched to fast polling, six polls would take only 6 ms.
    expect(store.clock.monotonic() - beganMs).toBeGreaterThan(LINGER_MS)
  })

  it('finds both ready and delayed messages from another process while it is idle', async () => {
    await using other = await openStoreAt(at)
    const seen: string[] = []
    await using relay = createOutbox(store).relay({
      broker: broker((message) => seen.push(message.id)),
      minPollIntervalMs: 100,
      maxPollIntervalMs: 100,
    })
    await until(() => relay.stats().emptyReads > 3)
    const elsewhere = createOutbox(other.store)
    for (const id of ['first', 'second']) {
      await other.store.transaction(async (tx) => {
        await elsewhere.publish(tx, { topic: 't', payload: 1, id })
        await elsewhere.publish(tx, { topic: 't', payload: 1, id: `${id}, later`, delayMs: 150 })
      })
      await until(() => seen.includes(id) && seen.includes(`${id}, later`))
    }
    expect(seen).toHaveLength(4)
  })

  it('keeps the order of each key when the broker rejects at random', async () => {
    const scenario = fc.record({
      keys: fc.array(fc.integer({ min: 0, max: 4 }), { minLength: 1, maxLength: 60 }),
      failures: fc.array(fc.boolean(), { minLength: 40, maxLength: 40 }),
      batchSize: fc.integer({ min: 1, max: 20 }),
      asynchronous: fc.boolean(),
    })
    let run = 0
    await fc.assert(
      fc.property(scenario, async ({ keys, failures, batchSize, asynchronous }) => {
        const outbox = createOutbox(store, { name: `run ${run++}` })
        await publish(
          outbox,
          keys.map((key, payload) => ({ key: neighbor(`k${key}`), payload })),
        )
        const seen: [key: string, n: number][] = []
        let tries = 0
        await drain(
          outbox,
          async ({ key, payload }) => {
            const fails = failures[tries++] ?? false
            if (asynchronous) await new Promise(setImmediate)
            if (fails) throw new Error('refused')
            seen.push([key as string, Number(payload)])
          },
          { batchSize, retry: { initialDelayMs: 1, maxDelayMs: 1, maxAttempts: 1_000 } },
        )
        for (const key of new Set(keys)) {
          const expected = keys.flatMap((k, n) => (k === key ? [n] : []))
          expect(seen.filter(([k]) => k === neighbor(`k${key}`)).map(([, n]) => n)).toEqual(expected)
        }
        expect((await outbox.stats()).backlog).toBe(0)
      }),
      { numRuns: kind === 'postgres' ? 15 : 40 },
    )
  })

  it('a failing key with a backlog of 5,000 does not hold up the others', async () => {
    const outbox = createOutbox(store)
    await publish(
      outbox,
      count(5_000, (payload) => ({ key: neighbor('bad'), payload })),
    )
    await publish(
      outbox,
      count(2_000, (payload) => ({ key: neighbor(`good ${payload % 7}`), payload })),
    )
    const seen: string[] = []
    const stats = await drain(
      outbox,
      ({ key }) => {
        if (key === neighbor('bad')) throw new Error('no')
        seen.push(key as string)
      },
      { batchSize: 100, retry: { initialDelayMs: 60_000, maxDelayMs: 60_000 } },
    )
    expect(stats).toMatchObject({ relayed: 2_000, retries: 1 })
    // Each of the 70 batches is read once, because the rows of the failing key are parked.
    expect(stats.reads - stats.emptyReads).toBeLessThan(80)
    expect(await countRows(store, 'outbox')).toBe(0)
    expect((await outbox.stats()).backlog).toBe(5_000)
  })

  it('a blocked key stays blocked for the relay that takes over', async () => {
    const outbox = createOutbox(store)
    await publish(outbox, [
      { key: 'k', payload: 1 },
      { key: 'k', payload: 2 },
      { key: 'other', payload: 3 },
    ])
    const seen: string[] = []
    const handle = ({ payload }: Message): unknown => seen.push(payload)
    const slow = { retry: { initialDelayMs: 600_000, maxDelayMs: 600_000 } }
    await drain(
      outbox,
      (message) => {
        if (message.key === 'k') throw new Error('no')
        handle(message)
      },
      slow,
    )
    const second = await drain(outbox, handle, slow)
    expect(seen).toEqual(['3'])
    expect(second.retries).toBe(0)
  })

  it('stores a dead letter with reason and stack after maxAttempts, and continues with the key', async () => {
    const outbox = createOutbox(store)
    await publish(outbox, [
      { key: 'k', payload: 'bad' },
      { key: 'k', payload: 'good' },
    ])
    const seen: string[] = []
    const stats = await drain(
      outbox,
      ({ payload }) => {
        if (payload === '"bad"') throw Object.assign(new TypeError('too\0 large'), { code: 'E_LARGE' })
        seen.push(payload)
      },
      { retry: { ...retry, maxAttempts: 3 } },
    )
    expect(seen).toEqual(['"good"'])
    expect(stats).toMatchObject({ retries: 2, deadLetters: 1 })
    expect(await deadLetters(store).list()).toMatchObject([
      {
        source: 'outbox/default',
        topic: 't',
        key: 'k',
        payload: '"bad"',
        reason: 'TypeError: too\u2400 large (E_LARGE)',
        error: {
          causes: [
            {
              code: 'E_LARGE',
              frames: expect.arrayContaining([expect.stringContaining('relay.e2e.test.ts')]),
            },
          ],
        },
        attempts: 3,
        retryRequested: false,
      },
    ])
    expect(await outbox.stats()).toMatchObject({ backlog: 0, later: 0, deadLetters: 1 })
  })

  it('with "skip", lets later messages of the key overtake a failing message', async () => {
    const outbox = createOutbox(store)
    await publish(
      outbox,
      count(4, (payload) => ({ key: 'k', payload })),
    )
    const seen: string[] = []
    let failures = 2
    await drain(
      outbox,
      ({ payload }) => {
        if (payload === '1' && failures-- > 0) throw new Error('no')
        seen.push(payload)
      },
      { whileRetrying: 'skip' },
    )
    expect(seen).toEqual(['0', '2', '3', '1'])
    expect(await outbox.stats()).toMatchObject({ backlog: 0, later: 0 })
  })

  it('does not publish a delayed message before it is due', async () => {
    const outbox = createOutbox(store)
    const seenAtMs = new Map<string, number>()
    const beganMs = performance.now()
    await store.transaction(async (tx) => {
      await outbox.publish(tx, { topic: 't', payload: 'in an hour', delayMs: 3_600_000 })
      await outbox.publish(tx, { topic: 't', payload: 'soon', delayMs: 150 })
      await outbox.publish(tx, { topic: 't', payload: 'now' })
    })
    await using relay = outbox.relay({
      broker: broker(({ payload }) => void seenAtMs.set(payload, performance.now() - beganMs)),
    })
    await until(() => seenAtMs.size >= 2)
    expect([...seenAtMs.keys()].sort()).toEqual(['"now"', '"soon"'])
    // Allow 1 ms less, because the store counts whole milliseconds. The order of the two messages depends on
    // when the relay polls.
    expect(seenAtMs.get('"soon"')).toBeGreaterThanOrEqual(149)
    await until(() => relay.stats().inFlight === 0)
    expect(await outbox.stats()).toMatchObject({ later: 1, backlog: 0 })
  })

  it('does not count attempts while the broker is unavailable', async () => {
    const outbox = createOutbox(store)
    await publish(
      outbox,
      count(10, (payload) => ({ key: 'k', payload })),
    )
    const seen: string[] = []
    const direct = broker(({ payload }) => seen.push(payload))
    let down = 3
    const flaky: Broker = {
      ...direct,
      publish: async (batch, options) => {
        if (down-- > 0) throw new HoldfastError('BROKER_UNAVAILABLE', { broker: 'flaky' })
        return direct.publish(batch, options)
      },
    }
    await using relay = outbox.relay({ broker: flaky })
    await until(() => seen.length === 10)
    expect(relay.stats()).toMatchObject({ retries: 0, deadLetters: 0 })
  })

  it('resends a message that got no reply, without counting an attempt', async () => {
    const outbox = createOutbox(store)
    await publish(
      outbox,
      count(6, (payload) => ({ key: 'k', payload })),
    )
    const seen: string[] = []
    const direct = broker(({ payload }) => seen.push(payload))
    let silent = 2
    const losing: Broker = {
      ...direct,
      publish: async (batch, options) => {
        const results = await direct.publish(batch, options)
        return silent-- > 0
          ? results.map((r, i) => (i < 3 ? r : { kind: 'unknown', error: new Error('lost') }))
          : results
      },
    }
    await using relay = outbox.relay({ broker: losing })
    await until(async () => (await countRows(store, 'outbox')) === 0)
    expect(seen.slice(0, 3)).toEqual(['0', '1', '2'])
    expect([...new Set(seen)]).toEqual(['0', '1', '2', '3', '4', '5'])
    expect(relay.stats()).toMatchObject({ retries: 0, relayed: 6 })
  })

  it('stop() waits for messages in flight, but not longer than drainTimeoutMs', async () => {
    const outbox = createOutbox(store)
    await publish(outbox, [{ payload: 1 }])
    let finish: () => void = () => {}
    let started = false
    const handle = () => {
      started = true
      return new Promise<void>((resolve) => {
        finish = resolve
      })
    }
    const patient = outbox.relay({ broker: broker(handle) })
    await until(() => started)
    const stopping = patient.stop({ drainTimeoutMs: 20_000 })
    finish()
    await stopping
    await patient.done
    expect(await countRows(store, 'outbox')).toBe(0)

    await publish(outbox, [{ payload: 2 }])
    started = false
    const hasty = outbox.relay({ broker: broker(handle) })
    await until(() => started)
    await hasty.stop({ drainTimeoutMs: 10 })
    expect(await countRows(store, 'outbox')).toBe(1)
    expect((await drain(outbox, () => {})).relayed).toBe(1)
  })

  it('fails if its store is closed', async () => {
    const opened = await openStoreAt(at)
    const outbox = createOutbox(opened.store)
    const seen: Message[] = []
    const relay = outbox.relay({ broker: broker((message) => seen.push(message)), ttlMs: 3_000 })
    await relay.ready
    await opened[Symbol.asyncDispose]()
    await expect(relay.done).rejects.toMatchObject({ code: 'STORE_CLOSED', outcome: 'not-applied' })
    await relay.stop()
    await expect(opened.store.query('select 1')).rejects.toMatchObject({ code: 'STORE_CLOSED' })
  })

  it('fails if its store is closed between a publish and its delete', async () => {
    const opened = await openStoreAt(at)
    const outbox = createOutbox(opened.store)
    let closed: PromiseLike<void> | undefined
    const relay = outbox.relay({
      broker: broker(() => {
        closed = opened[Symbol.asyncDispose]()
      }),
      ttlMs: 3_000,
    })
    await relay.ready
    await opened.store.transaction((tx) => outbox.publish(tx, { topic: 't', payload: 1 }))
    await expect(relay.done).rejects.toMatchObject({ code: 'STORE_CLOSED' })
    await relay.stop()
    await closed
  })

  it('keeps the messages of two outboxes in one store separate', async () => {
    const [a, b] = [createOutbox(store, { name: 'a' }), createOutbox(store, { name: 'b' })]
    await publish(a, [{ payload: 'for a' }])
    await publish(b, [{ payload: 'for b' }])
    const seen: string[] = []
    await drain(b, ({ payload }) => seen.push(payload))
    expect(seen).toEqual(['"for b"'])
    expect((await a.stats()).backlog).toBe(1)
  })
})
