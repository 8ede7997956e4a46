import pg from 'pg'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { openStoreAt, type StoreAt } from '../../../../../test/support/store-at.ts'
import { until } from '../../../../../test/support/wait.ts'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import { createOutbox } from '../../../src/messaging/outbox/outbox.ts'
import type { OutboxOptions } from '../../../src/messaging/outbox/outbox-options.ts'
import type { Relay } from '../../../src/messaging/outbox/relay/relay.ts'
import type { RelayOptions } from '../../../src/messaging/outbox/relay/relay-options.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { openStore } from './stores.ts'

/** The poll interval is so long that a message can only arrive through a notification. */
const NO_POLL = { minPollIntervalMs: 120_000, maxPollIntervalMs: 120_000 }

describe('with notify and listen', () => {
  let opened: StoreAt
  let other: StoreAt
  let publisher: Store
  let seen: unknown[]
  const relays: Relay[] = []
  beforeEach(async () => {
    opened = await openStore('postgres')
    other = openStoreAt(opened.at)
    publisher = other.store
    seen = []
  })
  afterEach(async () => {
    vi.restoreAllMocks()
    for (const relay of relays.splice(0)) await relay.stop()
    await other[Symbol.asyncDispose]()
    await opened[Symbol.asyncDispose]()
  })

  const listen = async (): Promise<pg.Client> => {
    const client = new pg.Client({ connectionString: opened.at, application_name: 'listener' })
    await client.connect()
    return client
  }

  /**
   * Starts a relay and drains the outbox. Also waits until the relay listens, unless the test passes its own
   * `listen`.
   */
  async function start(options: Partial<RelayOptions> = {}, outbox: OutboxOptions = {}): Promise<Relay> {
    const broker = directBroker({ handle: ({ payload }) => seen.push(JSON.parse(payload)) })
    const relay = createOutbox(opened.store, outbox).relay({ broker, ...NO_POLL, listen, ...options })
    relays.push(relay)
    if (options.listen === undefined) await until(async () => (await listeners()).length === 1)
    await relay.drainOnce()
    return relay
  }

  async function listeners(): Promise<number[]> {
    const rows = await opened.store.query<{ pid: number }>(
      sql`select pid from pg_stat_activity where application_name = 'listener' and query not like 'select%' and state = 'idle' and datname = current_database()`,
    )
    return rows.map((row) => row.pid)
  }

  const publish = (payload: unknown, options: OutboxOptions = { notify: true }) =>
    publisher.transaction((tx) => createOutbox(publisher, options).publish(tx, { topic: 't', payload }))

  it('a commit of another process arrives without a poll', async () => {
    const relay = await start()
    const { reads } = relay.stats()
    await publish(1)
    await until(() => seen.length === 1)
    expect(relay.stats().reads).toBeGreaterThan(reads)
    await until(() => relay.stats().inFlight === 0)
  })

  it('a poll finds the message if the publisher does not notify', async () => {
    await start({ minPollIntervalMs: 2, maxPollIntervalMs: 50 })
    await publish(1, {})
    await until(() => seen.length === 1)
  })

  it('the relay reopens a killed connection and finds the messages that it has missed', async () => {
    let mayOpen = true
    let refused = 0
    const relay = await start({
      listen: async () => {
        if (mayOpen) return listen()
        refused++
        throw new Error('not now')
      },
    })
    await until(async () => (await listeners()).length === 1)
    await publish('before')
    await until(() => seen.length === 1)
    mayOpen = false
    const { reads } = relay.stats()
    const [pid] = await listeners()
    await opened.store.query(sql`select pg_terminate_backend(${pid ?? 0})`)
    await until(() => refused > 0)
    await until(() => relay.stats().reads > reads, { what: 'the poll after the connection was lost' })
    await publish('deaf')
    mayOpen = true
    await until(() => seen.length === 2)
    await until(async () => (await listeners()).length === 1)
    await publish('after')
    await until(() => seen.length === 3)
    expect(seen).toEqual(['before', 'deaf', 'after'])
  })

  it('polls find new messages while the listening connection is down', async () => {
    await start({
      minPollIntervalMs: 2,
      maxPollIntervalMs: 50,
      listen: () => Promise.reject(new Error('never')),
    })
    await publish(1)
    await until(() => seen.length === 1)
  })

  it('notifications work for outbox names that are long or contain quotes', async () => {
    for (const name of ['it\'s a "name"', 'ä'.repeat(100)]) {
      seen = []
      const relay = await start({}, { name })
      await publish(name, { name, notify: true })
      await until(() => seen.length === 1)
      await relay.stop()
      await until(async () => (await listeners()).length === 0)
    }
  })

  it('notifications are sent one at a time, and only after a commit', async () => {
    const outbox = createOutbox(publisher, { notify: true })
    const autocommit = publisher.autocommit
    let open = 0
    let most = 0
    let sent = 0
    vi.spyOn(publisher, 'autocommit').mockImplementation(async (...given) => {
      sent++
      most = Math.max(most, ++open)
      try {
        return await autocommit.apply(publisher, given)
      } finally {
        open--
      }
    })
    await start()
    const failing = publisher.transaction(async (tx) => {
      await outbox.publish(tx, { topic: 't', payload: 'rolled back' })
      throw new Error('no')
    })
    await expect(failing).rejects.toThrow('no')
    expect(sent).toBe(0)
    const all = Array.from({ length: 60 }, (_, payload) =>
      publisher.transaction((tx) => outbox.publish(tx, { topic: 't', payload })),
    )
    await Promise.all(all)
    await until(() => seen.length === 60)
    await until(() => open === 0)
    expect(most).toBe(1)
    expect(sent).toBeGreaterThan(0)
    expect(sent).toBeLessThan(60)
  })

  it('a failed notification is logged and does not fail the transaction', async () => {
    const warn = vi.fn()
    const log = { debug: warn, info: warn, warn, error: warn }
    vi.spyOn(publisher, 'autocommit').mockRejectedValue(new Error('no'))
    await publish(1, { notify: true, log })
    await until(() => warn.mock.calls.length === 1)
    expect(warn).toHaveBeenCalledWith(expect.stringMatching(/could not notify relays/), expect.anything())
  })

  it('nothing is announced while a relay of the same process holds the partition', async () => {
    await start()
    const autocommit = vi.spyOn(opened.store, 'autocommit')
    const outbox = createOutbox(opened.store, { notify: true })
    await opened.store.transaction((tx) => outbox.publish(tx, { topic: 't', payload: 1 }))
    await until(() => seen.length === 1)
    const texts = autocommit.mock.calls.map(([statement]) => JSON.stringify(statement))
    expect(texts.some((text) => text.includes('pg_notify'))).toBe(false)
  })
})

it('throws UNSUPPORTED immediately for notify and listen on SQLite', async () => {
  await using opened = await openStore('sqlite')
  const { store } = opened
  expect(() => createOutbox(store, { notify: true })).toThrow(
    expect.objectContaining({ code: 'UNSUPPORTED' }),
  )
  const broker = directBroker({ handle: () => {} })
  const listen = () => Promise.reject(new Error('not called'))
  expect(() => createOutbox(store).relay({ broker, listen })).toThrow(
    expect.objectContaining({ code: 'UNSUPPORTED' }),
  )
})
