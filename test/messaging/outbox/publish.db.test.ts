import { randomUUID } from 'node:crypto'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { createOutbox } from '#support/message-engines'
import { storeOnPool } from '#support/store-at'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import { EncodedPayload } from '../../../src/messaging/outbox/message.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { join } from '../../store/orm/join.ts'
import { relayAll } from '../idle.ts'
import { countRows, openStore, useStore } from './stores.ts'

describe.each(inThisRun(storeKinds))('publish on %s', (kind) => {
  let store: Store
  useStore(
    kind,
    (opened) => {
      store = opened.store
    },
    { once: true },
  )

  const rowsOf = (name: string) =>
    store.query<{
      message_id: string
      topic: string
      message_key: string | null
      payload: string
      headers: string | null
    }>(
      sql`select message_id, topic, message_key, payload, headers from ${store.table('outbox')} where name = ${name} order by sequence`,
    )
  const newOutbox = (options: Parameters<typeof createOutbox>[1] = {}) =>
    createOutbox(store, { name: randomUUID(), ...options })

  it('inserts the messages of a transaction in order when it commits', async () => {
    const outbox = newOutbox()
    await store.transaction(async (tx) => {
      await outbox.publish(tx, {
        topic: 'a',
        key: 'k',
        payload: { n: 1 },
        headers: { traceparent: '00-1-2-01' },
      })
      await outbox.publish(tx, { topic: 'b', payload: null, id: 'my-id' })
      const inside = await tx.query(sql`select 1 from ${store.table('outbox')} where name = ${outbox.name}`)
      expect(inside).toHaveLength(0)
    })
    const rows = await rowsOf(outbox.name)
    expect(rows).toMatchObject([
      { topic: 'a', message_key: 'k', payload: '{"n":1}', headers: '{"traceparent":"00-1-2-01"}' },
      { topic: 'b', message_key: null, payload: 'null', headers: null, message_id: 'my-id' },
    ])
  })

  it('stores no messages if the transaction rolls back', async () => {
    const outbox = newOutbox()
    const failing = store.transaction(async (tx) => {
      await outbox.publish(tx, { topic: 'a', payload: 1 })
      await outbox.publish(tx, { topic: 'a', payload: 2, delayMs: 1_000 })
      throw new Error('no')
    })
    await expect(failing).rejects.toThrow('no')
    expect(await outbox.stats()).toMatchObject({ backlog: 0, later: 0 })
  })

  it('discards the messages of a nested transaction that rolls back', async () => {
    const outbox = newOutbox()
    await store.transaction(async (tx) => {
      await outbox.publish(tx, { topic: 'a', payload: 'outer' })
      await tx
        .transaction(async (inner) => {
          await outbox.publish(inner, { topic: 'a', payload: 'lost' })
          throw new Error('no')
        })
        .catch(() => {})
      await tx.transaction((inner) => outbox.publish(inner, { topic: 'a', payload: 'inner' }))
    })
    expect((await rowsOf(outbox.name)).map((row) => row.payload)).toEqual(['"outer"', '"inner"'])
  })

  it('preserves quotes and non-Latin characters in names and payloads', async () => {
    const outbox = newOutbox()
    const topic = `it's a "topic"; drop table x; -- 話題 \\ {a,b}`
    const message = {
      topic,
      key: `k'"\\,{}NULL`,
      payload: { 'a"b': "'{\\\\},NULL" },
      headers: { 'x"': '話' },
    }
    await store.transaction(async (tx) => {
      await outbox.publish(tx, message)
      await outbox.publish(tx, { ...message, key: 'NULL' })
    })
    const rows = await rowsOf(outbox.name)
    expect(rows.map((row) => row.message_key)).toEqual([message.key, 'NULL'])
    for (const row of rows) {
      expect(row.topic).toBe(topic)
      expect(JSON.parse(row.payload)).toEqual(message.payload)
      expect(JSON.parse(row.headers ?? '')).toEqual(message.headers)
    }
  })

  const cyclic: { self?: unknown } = {}
  cyclic.self = cyclic
  it('keeps the transaction usable after an invalid message', async () => {
    const outbox = newOutbox()
    await store.transaction(async (tx) => {
      await outbox.publish(tx, { topic: 'a', payload: 1 })
      await expect(outbox.publish(tx, { topic: 'a', payload: cyclic })).rejects.toMatchObject({
        code: 'PAYLOAD_INVALID',
      })
    })
    expect(await rowsOf(outbox.name)).toHaveLength(1)
  })

  it.each([2n ** 31n, 2n ** 53n])(
    'publishes and deletes messages with sequence numbers from %s',
    async (from) => {
      await using fresh = await openStore(kind)
      const table = fresh.store.tableName('outbox')
      await fresh.store.execute(
        kind === 'postgres'
          ? `alter sequence ${table}_sequence_seq restart with ${from}`
          : `insert into sqlite_sequence (name, seq) values ('${table}', ${from - 1n})`,
      )
      const outbox = createOutbox(fresh.store)
      await fresh.store.transaction(async (tx) => {
        for (let n = 0; n < 10; n++) await outbox.publish(tx, { topic: 'a', key: 'k', payload: n })
      })
      const [last] = await fresh.store.query<{ text: string }>(
        `select cast(max(sequence) as varchar(30)) as text from ${table}`,
      )
      expect(BigInt(last?.text ?? 0)).toBe(from + 9n)
      const seen: number[] = []
      let fail = true
      await relayAll(fresh.store, outbox, {
        retry: { initialDelayMs: 1, maxDelayMs: 1 },
        broker: directBroker({
          handle: ({ payload }) => {
            if (payload === '5' && fail) {
              fail = false
              throw new Error('once')
            }
            seen.push(Number(payload))
          },
        }),
      })
      expect(seen).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9])
      expect(await countRows(fresh.store, 'outbox')).toBe(0)
    },
  )
})

it('inserts all messages of a transaction with one statement before COMMIT', async () => {
  await using opened = await openStore('postgres')
  const texts: string[] = []
  const pool = new pg.Pool({ connectionString: opened.at })
  pool.on('connect', (client) => {
    const query = client.query.bind(client) as (...args: unknown[]) => Promise<unknown>
    client.query = ((...args: unknown[]) => {
      texts.push(typeof args[0] === 'string' ? args[0] : (args[0] as { text: string }).text)
      return query(...args)
    }) as never
  })
  const store = storeOnPool(pool)
  const outbox = createOutbox(store)
  await store.transaction(async (tx) => {
    for (let n = 0; n < 100; n++) await outbox.publish(tx, { topic: 'a', payload: n })
    await tx.query('select 1')
  })
  await pool.end()
  // BEGIN and COMMIT travel with these statements. The checks of the schema and for a proxy run only once.
  expect(texts.filter((text) => !text.includes('pg_notify'))).toEqual([
    'select pg_backend_pid() as pid',
    expect.stringContaining('holdfast_schema'),
    'select 1',
    expect.stringMatching(/^\s*insert /),
  ])
  expect(await countRows(opened.store, 'outbox')).toBe(100)
})

it('order "commit" serializes the writers of one key, but not of different keys', async () => {
  await using opened = await openStore('postgres')
  const { store } = opened
  const outbox = createOutbox(store)
  const first = new pg.Client({ connectionString: opened.at })
  await first.connect()
  await first.query('begin')
  await join(store, first, (tx) =>
    outbox.publish(tx, { topic: 'a', key: 'k', payload: new EncodedPayload('"first"', 'commit') }),
  )
  const second = store.transaction((tx) =>
    outbox.publish(tx, { topic: 'a', key: 'k', payload: new EncodedPayload('"second"', 'commit') }),
  )
  await store.transaction((tx) =>
    outbox.publish(tx, { topic: 'a', key: 'other', payload: new EncodedPayload('"other"', 'commit') }),
  )
  await until(
    async () =>
      (
        await store.query(
          "select 1 from pg_locks join pg_database d on d.oid = database where datname = current_database() and locktype = 'advisory' and not granted",
        )
      ).length === 1,
    { what: 'the second writer of the key to wait' },
  )
  await first.query('commit')
  await second
  await first.end()
  const rows = await store.query<{ payload: string }>(
    sql`select payload from ${store.table('outbox')} where message_key = 'k' order by sequence`,
  )
  expect(rows.map((row) => row.payload)).toEqual(['"first"', '"second"'])
})
