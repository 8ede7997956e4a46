import { Writable } from 'node:stream'
import pg from 'pg'
import { pino } from 'pino'
import { describe, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { LONG_TTL_MS } from '#support/leases'
import { startConsumer } from '#support/message-engines'
import { freshPool } from '#support/postgres'
import { openSqlite } from '#support/sqlite'
import { postgres, sqlite } from '#support/store-engines'
import { freshStore, inThisRun } from '#support/stores'
import { until } from '#support/wait'
import { memoryBroker, testMessage } from '../../../src/api/testing/index.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import type { Broker } from '../../../src/messaging/broker/broker.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { untilIdle } from '../idle.ts'
import { applied, apply, stores } from './stores.ts'

interface Line {
  readonly level: string
  readonly message: string
  readonly err?: { readonly code?: string; readonly message: string }
  readonly topic?: string
  readonly id?: string
}

/** Returns a logger that collects its lines, after converting them to JSON and back. */
function memoryLog() {
  const lines: Line[] = []
  const writer = (level: string) => (message: string, fields: object) =>
    void lines.push(JSON.parse(JSON.stringify({ level, message, ...fields })))
  const log = { debug: () => {}, info: writer('info'), warn: writer('warn'), error: writer('error') }
  return { log, lines, problems: () => lines.filter(({ level }) => level !== 'info') }
}

const send = (broker: Broker, ...ids: string[]) =>
  broker.publish(
    ids.map((id) => testMessage({ id, topic: 'paid', key: id })),
    { signal: AbortSignal.timeout(5_000) },
  )

const consume = (store: Store, broker: Broker, more: object = {}) =>
  startConsumer(store, {
    broker,
    topic: 'paid',
    group: 'ledger',
    log: silentLog,
    handler: (tx, { id }) => tx.execute(apply(id, id)),
    ...more,
  })

const createApplied = sql`create table applied (message_id text not null, note text not null)`

describe('a consumer that starts before its database', () => {
  it.each(['sqlite', 'postgres'] as const)('on %s, works as soon as the tables exist', async (kind) => {
    await using opened = await freshStore(kind, { isMigrated: false })
    const { store } = opened
    await using broker = memoryBroker({ partitions: 4 })
    const { log, lines, problems } = memoryLog()
    await using consumer = consume(store, broker, { log })
    await until(() => problems().length > 0, { what: 'a line about the tables' })
    expect(consumer.health()).toMatchObject({
      state: 'starting',
      lastError: expect.stringContaining('run "holdfast migrate"'),
    })
    expect(problems()).toEqual([
      expect.objectContaining({
        level: 'warn',
        group: 'ledger',
        err: expect.objectContaining({ message: expect.stringContaining('holdfast migrate') }),
      }),
    ])
    await migrate(store, migrations)
    await store.execute(createApplied)
    await send(broker, 'm1')
    await consumer.ready
    await until(async () => (await applied(store)).length === 1, { what: 'the message to be handled' })
    expect(consumer.health().state).toBe('working')
    expect(problems(), JSON.stringify(lines)).toHaveLength(1)
  })

  it('works as soon as the folder of a SQLite file exists', async () => {
    const folder = tempFolder('late')
    const path = folder.file('volume/store.db')
    await using store = sqlite({ open: () => openSqlite(path) as never })
    await using broker = memoryBroker({ partitions: 1 })
    await using consumer = consume(store, broker)
    await until(() => consumer.health().lastError !== undefined)
    expect(consumer.health().state).toBe('starting')
    const { mkdirSync } = await import('node:fs')
    mkdirSync(folder.file('volume'))
    await migrate(store, migrations)
    await consumer.ready
    await consumer.stop()
    await store.close()
    folder.remove()
  })

  it('works as soon as the PostgreSQL database exists', async () => {
    const { pool: admin, url, drop } = await freshPool()
    const name = `late_${process.pid}`
    const pool = new pg.Pool({ connectionString: Object.assign(new URL(url), { pathname: name }).href })
    const store = postgres(pool)
    await using broker = memoryBroker({ partitions: 1 })
    const consumer = consume(store, broker)
    try {
      await until(() => consumer.health().lastError !== undefined)
      expect(consumer.health().state).toBe('starting')
      await admin.query(`create database ${name}`)
      await migrate(store, migrations)
      await consumer.ready
    } finally {
      await consumer.stop()
      await store.close()
      await pool.end().catch(() => {})
      await admin.query(`drop database if exists ${name} with (force)`)
      await drop()
    }
  })
})

describe('a running consumer', () => {
  it('waits while PostgreSQL rejects writes, and continues by itself', async () => {
    await using opened = await freshStore('postgres')
    const { store, at } = opened
    await store.execute(createApplied)
    const database = new URL(at).pathname.slice(1)
    await using broker = memoryBroker({ partitions: 2 })
    const { log, problems } = memoryLog()
    await using consumer = consume(store, broker, { log, ttlMs: LONG_TTL_MS, retry: { maxDelayMs: 500 } })
    await consumer.ready
    const admin = new pg.Client({ connectionString: at })
    await admin.connect()
    const setReadOnly = async (value: 'on' | 'off') => {
      await admin.query('set default_transaction_read_only = off')
      await admin.query(`alter database "${database}" set default_transaction_read_only = ${value}`)
      await admin.query(
        'select pg_terminate_backend(pid) from pg_stat_activity where datname = current_database() and pid <> pg_backend_pid()',
      )
    }
    try {
      await setReadOnly('on')
      await send(broker, 'm1', 'm2')
      await until(() => consumer.health().state === 'waiting', {
        what: 'the consumer to notice the outage',
      })
      // The first error can be that of a COMMIT whose session was ended.
      await expect.poll(() => consumer.health().lastError).toContain('STORE_UNAVAILABLE')
      await setReadOnly('off')
      await until(async () => (await applied(store)).length === 2, { deadlineMs: 20_000 })
      await until(() => consumer.health().state === 'working')
      expect(problems().length).toBeLessThan(6)
    } finally {
      await admin.end()
    }
  })

  it('waits while its broker is unavailable, and logs one warning for all partitions', async () => {
    await using opened = await freshStore('sqlite')
    await opened.store.execute(createApplied)
    await using memory = memoryBroker({ partitions: 8 })
    let isDown = true
    const lose: ((error: Error) => void)[] = []
    const gone = () =>
      new HoldfastError('BROKER_UNAVAILABLE', { broker: 'test', reason: 'connection refused' })
    const broker: Broker = {
      ...memory,
      async subscribe(...given) {
        if (isDown) throw gone()
        const subscription = await memory.subscribe(...given)
        const lost = new Promise<void>((_, reject) => lose.push(reject))
        return { ...subscription, done: Promise.race([subscription.done, lost]) }
      },
    }
    const { log, lines, problems } = memoryLog()
    await using consumer = consume(opened.store, broker, { log })
    await until(() => problems().length > 0)
    expect(consumer.health()).toMatchObject({
      state: 'starting',
      lastError: 'BROKER_UNAVAILABLE: could not reach broker test: connection refused',
    })
    isDown = false
    await consumer.ready
    expect(consumer.stats().partitions).toBe(8)
    expect(problems()).toHaveLength(1)
    expect(lines.at(-1)).toMatchObject({ level: 'info', message: expect.stringContaining('recovered') })

    isDown = true
    for (const reject of lose.splice(0)) reject(gone())
    await until(() => consumer.health().state === 'waiting')
    await send(memory, 'm1')
    isDown = false
    await until(async () => (await applied(opened.store)).length === 1)
    await until(() => consumer.health().state === 'working')
    expect(problems()).toHaveLength(2)
  })

  it('fails if its store is closed, and logs an error even if `done` is not awaited', async () => {
    await using opened = await freshStore('sqlite')
    await using broker = memoryBroker({ partitions: 1 })
    const { log, problems } = memoryLog()
    const consumer = consume(opened.store, broker, { log, ttlMs: LONG_TTL_MS })
    await consumer.ready
    await opened.store.close()
    await until(() => consumer.health().state === 'failed')
    expect(problems().filter(({ level }) => level === 'error')).toEqual([
      expect.objectContaining({ err: expect.objectContaining({ code: 'STORE_CLOSED' }) }),
    ])
    await expect(consumer.done).rejects.toMatchObject({ code: 'STORE_CLOSED' })
  })
})

describe('a consumer with `autostart: false`', () => {
  it('reads nothing before `start`', async () => {
    await using opened = await freshStore('sqlite')
    await opened.store.execute(createApplied)
    await using broker = memoryBroker({ partitions: 1 })
    await send(broker, 'm1')
    await using consumer = consume(opened.store, broker, { autostart: false })
    expect(consumer.health().state).toBe('starting')
    expect(await opened.store.query('select 1 from holdfast_lease')).toEqual([])
    consumer.start()
    await untilIdle(consumer, { idleMs: 50 })
    expect(await applied(opened.store)).toEqual(['m1'])
  })
})

describe.each(inThisRun(stores))('the log of a consumer on $name', ({ open }) => {
  it.each([
    ['a handler', { handler: () => Promise.reject(new TypeError('cannot read the total')) }],
    ['a batch handler', { batchHandler: () => Promise.reject(new TypeError('cannot read the total')) }],
  ])('includes the topic, id and error if %s fails', async (_, handlers) => {
    await using opened = await open()
    await using broker = memoryBroker({ partitions: 1 })
    const { log, problems } = memoryLog()
    await send(broker, 'm1')
    await using consumer = consume(opened.store, broker, {
      log,
      retry: { maxAttempts: 2, initialDelayMs: 5 },
      handler: undefined,
      ...handlers,
    })
    await until(() => consumer.stats().deadLetters === 1)
    await until(() => problems().length === 2)
    expect(problems()).toEqual(
      ['warn', 'error'].map((level) =>
        expect.objectContaining({
          level,
          topic: 'paid',
          id: 'm1',
          err: expect.objectContaining({ name: 'TypeError', message: 'cannot read the total' }),
        }),
      ),
    )
  })
})

describe('a pino logger', () => {
  it('receives the topic, the id and the validation error of an invalid message', async () => {
    await using opened = await freshStore('sqlite')
    await using broker = memoryBroker({ partitions: 1 })
    let text = ''
    const sink = new Writable({
      write(chunk, _encoding, done) {
        text += chunk
        done()
      },
    })
    await broker.publish([{ ...testMessage({ id: 'm1', topic: 'paid' }), payload: '{' }], {
      signal: AbortSignal.timeout(5_000),
    })
    await using consumer = consume(opened.store, broker, { log: pino({ level: 'warn' }, sink) })
    await until(() => consumer.stats().deadLetters === 1)
    await until(() => text.includes('\n'))
    expect(JSON.parse(text.split('\n')[0] as string)).toMatchObject({
      msg: expect.stringContaining('dead letter'),
      topic: 'paid',
      id: 'm1',
      err: { code: 'MESSAGE_INVALID', message: expect.stringContaining('not valid JSON') },
    })
  })
})
