/** A relay can start before its database is ready, survives temporary failures, and reports its state. */

import pg from 'pg'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { LONG_TTL_MS } from '#support/leases'
import { createOutbox, type TestRelayOptions } from '#support/message-engines'
import { openStoreAt, type StoreAt } from '#support/store-at'
import { freshStore, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { type Logger, silentLog } from '../../../../src/core/diagnostics/log.ts'
import { HoldfastError } from '../../../../src/core/errors/errors.ts'
import type { Broker } from '../../../../src/messaging/broker/broker.ts'
import { directBroker } from '../../../../src/messaging/broker/direct/direct-broker.ts'
import type { Relay } from '../../../../src/messaging/outbox/relay/relay.ts'
import { migrations } from '../../../../src/migrations/index.ts'
import { listLeases } from '../../../../src/primitives/lease/list.ts'
import { migrate } from '../../../../src/store/migrations/migration-runner.ts'
import type { Store } from '../../../../src/store/store.ts'

let opened: StoreAt
let store: Store
let relays: Relay[]
let seen: number[]
beforeEach(() => {
  relays = []
  seen = []
})
afterEach(async () => {
  vi.restoreAllMocks()
  await Promise.all(relays.map((relay) => relay.stop()))
  await opened[Symbol.asyncDispose]()
})

async function open(kind: 'sqlite' | 'postgres', isMigrated = true): Promise<void> {
  opened = await freshStore(kind, { isMigrated })
  store = opened.store
}

const broker = directBroker({ handle: ({ payload }) => seen.push(Number(payload)) })

function start(options: Partial<TestRelayOptions> = {}, at = store): Relay {
  const relay = createOutbox(at).relay({ broker, ...options })
  relays.push(relay)
  return relay
}

const publish = (payload: number, at = store): Promise<unknown> =>
  at.transaction((tx) => createOutbox(at).publish(tx, { topic: 't', key: 'k', payload }))

function logger(): { log: Logger; lines: string[] } {
  const lines: string[] = []
  const write =
    (level: string) =>
    (message: string, { err }: { err?: { message: string } } = {}) =>
      void lines.push(`${level}: ${message}${err === undefined ? '' : `: ${err.message}`}`)
  return { log: { info: write('info'), warn: write('warn'), error: write('error') } as Logger, lines }
}

describe.each(storeKinds)('a relay on %s', (kind) => {
  it('starts to work when the migration has run', async () => {
    await open(kind, false)
    const { log, lines } = logger()
    const relay = start({ log })
    await until(() => relay.health().lastError?.includes('SCHEMA_VERSION_MISMATCH') ?? false)
    expect(relay.health()).toMatchObject({ state: 'starting', lastSuccess: undefined })
    await migrate(store, migrations)
    await publish(1)
    await relay.ready
    await until(() => seen.length === 1)
    expect(relay.health().state).toBe('working')
    await relay.stop()
    // The listener has its own connection, so it may report the missing tables before or after the relay does.
    expect(lines.filter((line) => !line.startsWith('info: no notifications arrive'))).toEqual([
      expect.stringMatching(/^warn: could not renew leases; retrying: .*run "holdfast migrate"/),
      'info: recovered: now able to renew leases',
      'info: the outbox worker has started',
      'info: the outbox worker has stopped',
    ])
  })

  it('reports a broker that is unavailable, and recovers', async () => {
    await open(kind)
    let isDown = true
    const flaky: Broker = {
      ...broker,
      publish: (batch, options) =>
        isDown
          ? Promise.reject(new HoldfastError('BROKER_UNAVAILABLE', { broker: 'flaky' }))
          : broker.publish(batch, options),
    }
    const { log, lines } = logger()
    const relay = start({ broker: flaky, log })
    await relay.ready
    for (let n = 0; n < 5; n++)
      await store.transaction((tx) => createOutbox(store).publish(tx, { topic: 't', payload: n }))
    await until(() => relay.health().state === 'waiting')
    expect(relay.health().lastError).toContain('BROKER_UNAVAILABLE')
    await until(() => relay.stats().reads > 10)
    expect(lines.filter((line) => line.startsWith('warn'))).toEqual([
      'warn: could not publish to the broker; retrying: could not reach broker flaky',
    ])
    isDown = false
    await until(() => seen.length === 5)
    await until(() => relay.health().state === 'working')
  })

  it('becomes healthy again if another process has deleted the messages that it could not publish', async () => {
    await open(kind)
    const publishing: Broker['publish'] = () =>
      Promise.reject(new HoldfastError('BROKER_UNAVAILABLE', { broker: 'dead' }))
    const relay = start({ broker: { ...broker, publish: publishing }, log: silentLog })
    await publish(1)
    await until(() => relay.health().state === 'waiting')
    await store.execute(`delete from ${kind === 'sqlite' ? 'holdfast_outbox' : 'public.holdfast_outbox'}`)
    await until(() => relay.health().state === 'working')
  })

  it('fails if its store is closed, and logs an error to the console by default', async () => {
    await open(kind)
    const error = vi.spyOn(console, 'error').mockImplementation(() => {})
    const other = openStoreAt(opened.at)
    const relay = start({ ttlMs: LONG_TTL_MS }, other.store)
    await relay.ready
    await other[Symbol.asyncDispose]()
    await until(() => relay.health().state === 'failed')
    expect(relay.health().lastError).toContain('STORE_CLOSED')
    expect(error).toHaveBeenCalledWith(expect.stringMatching(/the outbox worker has ended/))
  })

  it.each([
    [
      'throws',
      () => () => {
        throw new Error('no')
      },
    ],
    ['rejects', () => () => Promise.reject(new Error('no'))],
    [
      'writes JSON',
      () =>
        (...line: unknown[]) =>
          void JSON.stringify(line),
    ],
  ])('works with a logger that %s', async (_, write) => {
    await open(kind)
    const log = { debug: write(), info: write(), warn: write(), error: write() }
    let refusals = 1
    const refusing = directBroker({
      handle: ({ payload }) => {
        if (refusals-- > 0) throw Object.assign(new Error('no'), { attempt: 1n })
        seen.push(Number(payload))
      },
    })
    start({ log, broker: refusing, retry: { initialDelayMs: 1, maxDelayMs: 1 } })
    await publish(1)
    await until(() => seen.length === 1)
  })

  it('has a unique owner name even if another relay has the same label', async () => {
    await open(kind)
    const [a, b] = [start({ owner: 'api' }), start({ owner: 'api' })]
    await until(() => a.stats().partitions === 8 && b.stats().partitions === 8)
    expect(a.stats().owner).not.toBe(b.stats().owner)
    const leases = await listLeases(store, { scope: 'outbox/default' })
    expect(new Set(leases.map(({ owner }) => owner)).size).toBe(2)
  })

  it('does nothing before start()', async () => {
    await open(kind)
    const relay = start({ autostart: false })
    await publish(1)
    expect(relay.stats().reads).toBe(0)
    relay.start()
    await until(() => seen.length === 1)
  })
})

describe('a relay on postgres', () => {
  beforeEach(() => open('postgres'))

  it('starts to work when the server accepts writes', async () => {
    const name = new URL(opened.at).pathname.slice(1)
    await store.execute(`alter database ${name} set default_transaction_read_only = on`)
    await using other = openStoreAt(opened.at)
    const { log, lines } = logger()
    const relay = start({ log, ttlMs: LONG_TTL_MS }, other.store)
    await until(() => relay.health().lastError !== undefined)
    expect(relay.health().state).toBe('starting')
    expect(lines.filter((line) => line.startsWith('warn'))).toHaveLength(1)
    await store.execute(`alter database ${name} reset default_transaction_read_only`)
    await publish(1)
    await until(() => seen.length === 1, { deadlineMs: 20_000 })
    await relay.stop()
  })

  it.each(['holdfast_lease'])('logs that %s is locked, and starts once it is unlocked', async (table) => {
    const client = new pg.Client({ connectionString: opened.at })
    await client.connect()
    await client.query(`begin; lock table ${table} in access exclusive mode`)
    const { log, lines } = logger()
    const relay = start({ log })
    await until(() => lines.length > 0, { deadlineMs: 20_000 })
    expect(lines[0]).toMatch(/^warn: could not .*; retrying: /)
    expect(relay.health().state).toBe('starting')
    await client.query('rollback')
    await client.end()
    await publish(1)
    await until(() => seen.length === 1, { deadlineMs: 20_000 })
  })

  it('continues after the server has closed all its connections', async () => {
    const relay = start({ log: silentLog })
    await relay.ready
    await using other = openStoreAt(opened.at)
    await other.store.query(
      'select pg_terminate_backend(pid) from pg_stat_activity where datname = current_database() and pid <> pg_backend_pid()',
    )
    await publish(1, other.store)
    await until(() => seen.length === 1, { deadlineMs: 20_000 })
  })
})
