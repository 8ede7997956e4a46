/**
 * Tests each guarantee of the relay twice: once normally, and once with its mechanism disabled, to show that
 * the guarantee then breaks.
 */

import pg from 'pg'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { StoreAt } from '../../../../../test/support/store-at.ts'
import { until } from '../../../../../test/support/wait.ts'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import { createOutbox } from '../../../src/messaging/outbox/outbox.ts'
import { resolveOutboxOptions } from '../../../src/messaging/outbox/outbox-options.ts'
import { RelayPartition } from '../../../src/messaging/outbox/relay/partition.ts'
import { OutboxRelay, type Relay } from '../../../src/messaging/outbox/relay/relay.ts'
import { readReady } from '../../../src/messaging/outbox/relay/relay-statements.ts'
import { createOutboxTotals } from '../../../src/messaging/outbox/relay/stats.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { join } from '../../store/orm/join.ts'
import { neighbor, openStore } from './stores.ts'

let opened: StoreAt
let store: Store
let seen: string[]
beforeEach(async () => {
  opened = await openStore('postgres')
  store = opened.store
  seen = []
})
afterEach(async () => {
  vi.restoreAllMocks()
  await opened[Symbol.asyncDispose]()
})

const outbox = () => createOutbox(store)

function relayWith(
  read: typeof readReady,
  {
    batchSize = 100,
    handle = (payload: string): unknown => seen.push(payload),
  }: { batchSize?: number; handle?: (payload: string) => unknown } = {},
): Relay {
  const broker = directBroker({ handle: ({ payload }) => handle(JSON.parse(payload)) })
  const totals = createOutboxTotals(store.clock)
  return new OutboxRelay(store, resolveOutboxOptions({}), { broker, batchSize, manual: true }, totals, read)
}

const publish = (key: string, payload: string) =>
  store.transaction((tx) => outbox().publish(tx, { topic: 't', key: neighbor(key), payload }))

/** Publishes in a transaction that stays open. Returns a function that commits it. */
async function publishSlowly(key: string, payload: string): Promise<() => Promise<void>> {
  const client = new pg.Client({ connectionString: opened.at })
  await client.connect()
  await client.query('begin')
  await join(store, client, (tx) => outbox().publish(tx, { topic: 't', key: neighbor(key), payload }))
  return async () => {
    await client.query('commit')
    await client.end()
  }
}

/** Opens a transaction that writes to an unrelated table. Returns a function that rolls it back. */
async function longTransaction(): Promise<() => Promise<void>> {
  await store.execute('create table if not exists unrelated (n integer)')
  const client = new pg.Client({ connectionString: opened.at })
  await client.connect()
  await client.query('begin')
  await client.query('insert into unrelated values (1)')
  return async () => {
    await client.query('rollback')
    await client.end()
  }
}

describe('a message whose transaction commits late is not skipped', () => {
  async function scenario(relay: Relay): Promise<void> {
    const commit = await publishSlowly('a', 'late')
    await publish('b', 'early')
    await relay.drainOnce()
    expect(seen).toEqual(['early'])
    await commit()
    await relay.drainOnce()
  }

  it('holds if each read starts at the first row', async () => {
    await scenario(relayWith(readReady))
    expect(seen).toEqual(['early', 'late'])
  })

  it('BREAKS if reads continue after the last sequence number', async () => {
    let reads = 0
    const cursor: typeof readReady = (s, request) => {
      // The message that commits late has sequence number 1, and the other message has number 2. A reader
      // that continues after number 2 never sees message 1.
      const behind = reads++ === 0 ? 0 : 2
      return sql`select * from (${readReady(s, request)}) as ready where ready.sequence > ${behind}`
    }
    await scenario(relayWith(cursor))
    expect(seen).toEqual(['early'])
  })
})

describe('an unrelated long transaction does not delay messages', () => {
  async function scenario(relay: Relay): Promise<() => Promise<void>> {
    const end = await longTransaction()
    await publish('a', 'one')
    await publish('a', 'two')
    await relay.drainOnce()
    return end
  }

  it('holds if each read starts at the first row', async () => {
    const end = await scenario(relayWith(readReady))
    expect(seen).toEqual(['one', 'two'])
    await end()
  })

  it('BREAKS if reads wait for the oldest open transaction', async () => {
    const belowHorizon: typeof readReady = (s, request) =>
      sql`select ready.* from (${readReady(s, request)}) as ready join ${s.table('outbox')} as o using (sequence) where o.xmin::text::bigint < pg_snapshot_xmin(pg_current_snapshot())::text::bigint`
    const relay = relayWith(belowHorizon)
    const end = await scenario(relay)
    expect(seen).toEqual([])
    await end()
    // Repeat the drain, because transactions in other databases on the server also delay this reader.
    await until(async () => (await relay.drainOnce()) >= 0 && seen.length === 2)
    expect(seen).toEqual(['one', 'two'])
  })
})

describe('the messages of a key are delivered in order', () => {
  /** Delays the first message until the second has overtaken it, for at most 300 ms. */
  async function scenario(read: typeof readReady): Promise<void> {
    const relay = relayWith(read, {
      batchSize: 1,
      handle: async (payload) => {
        if (payload === 'one') await until(() => seen.includes('two'), { deadlineMs: 300 }).catch(() => {})
        seen.push(payload)
      },
    })
    await publish('a', 'one')
    await publish('a', 'two')
    await relay.drainOnce()
  }

  it('holds if a partition is read only after its previous batch has finished', async () => {
    await scenario(readReady)
    expect(seen).toEqual(['one', 'two'])
  })

  it('BREAKS if two batches of a partition are published concurrently', async () => {
    vi.spyOn(RelayPartition.prototype, 'isReadable').mockImplementation(function (this: RelayPartition) {
      return this.dirty
    })
    let reads = 0
    const ahead: typeof readReady = (s, request) =>
      sql`select * from (${readReady(s, { ...request, limit: 10 })}) as ready where ready.sequence > ${reads++} limit ${request.limit}`
    await scenario(ahead)
    expect(seen).toEqual(['two', 'one'])
  })

  it('holds if the first message commits late and the second is published afterwards', async () => {
    const relay = relayWith(readReady)
    const commit = await publishSlowly('a', 'one')
    await publish('b', 'other')
    await relay.drainOnce()
    await commit()
    await publish('a', 'two')
    await relay.drainOnce()
    expect(seen).toEqual(['other', 'one', 'two'])
  })

  it('BREAKS after a late commit if reads use a cursor that is only reset occasionally', async () => {
    let reads = 0
    const cursor: typeof readReady = (s, request) => {
      const behind = [0, 2, 2, 0][reads++] ?? 0
      return sql`select * from (${readReady(s, request)}) as ready where ready.sequence > ${behind}`
    }
    const relay = relayWith(cursor)
    const commit = await publishSlowly('a', 'one')
    await publish('b', 'other')
    await relay.drainOnce()
    await commit()
    await publish('a', 'two')
    await relay.drainOnce()
    await relay.drainOnce()
    await relay.drainOnce()
    expect(seen).toEqual(['other', 'two', 'one'])
  })
})
