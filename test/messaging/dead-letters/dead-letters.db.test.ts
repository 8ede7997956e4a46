import { describe, expect, it } from 'vitest'
import { createOutbox } from '#support/message-engines'
import { inThisRun, storeKinds } from '#support/stores'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import { putDeadLetter } from '../../../src/messaging/dead-letters/insert-dead-letter.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { relayAll } from '../idle.ts'
import { useStore } from '../outbox/stores.ts'
import { deadLetters } from './dead-letters.ts'

describe.each(inThisRun(storeKinds))('dead letters on %s', (kind) => {
  let store: Store
  useStore(kind, (opened) => {
    store = opened.store
  })

  const put = (source: string, id: string, key: string | null = 'k', topic = 't') =>
    store.transaction((tx) =>
      putDeadLetter(tx, {
        source,
        partition: 0,
        attempts: 5,
        error: new Error(`no ${id}`, { cause: new Error('deep') }),
        message: { id, topic, key, payload: JSON.stringify(id), headers: { h: 'v' }, publishedAtMs: 7 },
      }),
    )

  it('are listed by source, topic, key, age and id', async () => {
    const deadLetterApi = deadLetters(store)
    const a = await put('outbox/default', 'a')
    await put('inbox/g', 'b', null)
    await put('outbox/default', 'c', `it's "k2"`, 'u')
    await store.execute(
      sql`update ${store.table('dead_letter')} set failed_at_ms = failed_at_ms - 60000 where id = ${a}`,
    )
    const ids = async (filter?: Parameters<typeof deadLetterApi.list>[0]) =>
      (await deadLetterApi.list(filter)).map((deadLetter) => deadLetter.messageId)
    expect((await ids())[0]).toBe('a')
    expect(await ids({ source: 'inbox/g' })).toEqual(['b'])
    expect(await ids({ topic: 'u' })).toEqual(['c'])
    expect(await ids({ key: `it's "k2"` })).toEqual(['c'])
    expect(await ids({ olderThanMs: 30_000 })).toEqual(['a'])
    expect(await ids({ ids: [a, 'none'] })).toEqual(['a'])
    expect((await deadLetterApi.list({ ids: [a] }))[0]).toMatchObject({
      headers: { text: '{"h":"v"}' },
      reason: 'deep',
      error: { causes: [{ message: 'deep' }, { message: 'no a' }] },
      publishedAtMs: 7,
      attempts: 5,
    })
  })

  it('are not retried endlessly by one call if they fail again immediately', async () => {
    for (let i = 0; i < 501; i++) await put('inbox/g', `m${i}`)
    let transactions = 0
    const failing: Store = {
      ...store,
      async transaction(work, options) {
        if (++transactions > 30) throw new Error('retried without end')
        const result = await store.transaction(work, options)
        await store.execute(sql`update ${store.table('dead_letter')} set retry_requested = 0`)
        return result
      },
    }
    expect(await deadLetters(failing).retry({ source: 'inbox/g' })).toEqual({ count: 501 })
  })

  it('can return to their outbox even if they have no publishing time', async () => {
    await store.transaction((tx) =>
      putDeadLetter(tx, {
        source: 'outbox/default',
        partition: 0,
        attempts: 1,
        error: 'by hand',
        message: { id: 'm', topic: 't', key: null, payload: '1', headers: {}, publishedAtMs: null },
      }),
    )
    expect(await deadLetters(store).retry({ all: true })).toEqual({ count: 1 })
    expect(await store.query(sql`select message_id from ${store.table('outbox')}`)).toEqual([
      { message_id: 'm' },
    ])
  })

  it('return to their outbox on retry, or are marked for the consumer of their inbox', async () => {
    const deadLetterApi = deadLetters(store)
    for (let i = 0; i < 3; i++) await put('outbox/default', `m${i}`)
    await put('inbox/g', 'other')
    expect(await deadLetterApi.retry({ all: true }, { dryRun: true })).toEqual({ count: 4 })
    expect(await deadLetterApi.list()).toHaveLength(4)
    expect(await deadLetterApi.retry({ all: true })).toEqual({ count: 4 })
    expect(await deadLetterApi.retry({ all: true })).toEqual({ count: 0 })
    expect(await deadLetterApi.list()).toMatchObject([{ messageId: 'other', retryRequested: true }])
    const seen: string[] = []
    const outbox = createOutbox(store)
    const broker = directBroker({ handle: ({ id, headers }) => seen.push(`${id}${headers.h}`) })
    await relayAll(store, outbox, { broker })
    expect([...seen].sort()).toEqual(['m0v', 'm1v', 'm2v'])
  })

  it('can be purged in bounded batches; an empty filter is rejected', async () => {
    const deadLetterApi = deadLetters(store)
    await store.transaction(async (tx) => {
      for (let i = 0; i < 1_100; i++) {
        await putDeadLetter(tx, {
          source: 'inbox/g',
          attempts: 1,
          error: 'text',
          message: { id: `${i}`, topic: 't', key: null, payload: '1', headers: {}, publishedAtMs: null },
        })
      }
    })
    await expect(deadLetterApi.purge({})).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
    await expect(deadLetterApi.purge({ olderThan: 5 } as never)).rejects.toThrow(/unknown option "olderThan"/)
    await expect(deadLetterApi.list({ olderThanMs: -1 })).rejects.toThrow(/olderThanMs/)
    expect(await deadLetterApi.purge({ topic: 't' }, { dryRun: true })).toEqual({ count: 1_100 })
    expect(await deadLetterApi.purge({ topic: 't' })).toEqual({ count: 1_100 })
    expect(await deadLetterApi.list()).toEqual([])
  })
})
