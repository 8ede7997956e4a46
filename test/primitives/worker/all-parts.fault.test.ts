/** Checks that all background parts react to database failures in the same way. */

import { holdfast } from 'holdfast'
import pg from 'pg'
import * as v from 'valibot'
import { describe, expect, it, onTestFinished } from 'vitest'
import type { Contents } from '#support/database/sources'
import { createOutbox, startConsumer, storeQueue } from '#support/message-engines'
import { campaign, hfOn, locksOn, startRecovery, startReplication, twoPhaseOn } from '#support/on-store'
import { freshDatabase } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { createReplica } from '../../../src/api/replica.ts'
import { memoryBroker } from '../../../src/api/testing/index.ts'
import { type Logger, toLog } from '../../../src/core/diagnostics/log.ts'
import { aborted } from '../../../src/core/time/abort.ts'
import { migrations } from '../../../src/migrations/index.ts'
import type { Background } from '../../../src/primitives/worker/background.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import type { Store } from '../../../src/store/store.ts'
import { WorkRunner } from '../../../src/work/runner/runner.ts'
import { WorkRunnerSchema } from '../../../src/work/runner/runner-options.ts'
import { keepLeases } from '../../contracts/base/keepers.ts'

import { COLLECTIONS, MEMBERS } from '../../replication/replica/world.ts'

interface Shared {
  readonly log: Logger
}
type Create = (store: Store, shared: Shared) => Background

const nothing = async (): Promise<void> => {}

const PARTS: Record<string, Create> = {
  relay: (store, shared) => createOutbox(store).relay({ broker: memoryBroker(), ...shared }),
  'consumer of the store queue': (store, shared) =>
    startConsumer(store, {
      broker: storeQueue(store, { partitions: 2, log: shared.log }),
      topic: 't',
      group: 'g',
      handler: nothing,
      ...shared,
    }),
  'saga runner': (store, { log }) => {
    const definitions = [{ name: 's', kind: 'saga', options: {}, isLimited: false, code: nothing } as const]
    const runner = new WorkRunner(store, {
      ...v.parse(WorkRunnerSchema, {}),
      definitions,
      schedules: [],
      log: toLog(log),
    })
    runner.start()
    return runner
  },
  'lease keeper': (store, shared) =>
    keepLeases(store, { scope: 's', names: ['0'], onGained: nothing, ...shared }),
  candidate: (store, { log }) =>
    campaign(locksOn(store, { log }), 'e', async ({ signal }) => {
      await aborted(signal)
      signal.throwIfAborted()
    }),
  'two-phase recovery': (store, { log }) =>
    startRecovery(twoPhaseOn(store, { participants: { store }, log }), { intervalMs: 200 }),
  replica: (store, { log }) =>
    startReplication(
      createReplica(hfOn(store, log), { id: 'oslo', members: MEMBERS, collections: COLLECTIONS }),
      {
        broker: memoryBroker({ partitions: 2 }),
      },
    ),
}

describe.each(Object.entries(PARTS))('the %s', (name, create) => {
  it('waits for an unavailable database at startup, and reports a later outage', async () => {
    const { start, proxy, lines } = await open(create)
    proxy.refuse()
    const part = start()
    await until(() => part.health().lastError)
    expect(part.health()).toMatchObject({ state: 'starting', lastSuccess: undefined })
    expectWarnings(lines, /^warn: could not .*PostgreSQL/)
    proxy.heal()
    await part.ready
    // A replica is ready for local writes before it has reached its broker.
    if (name === 'replica') await until(() => part.health().state !== 'waiting')
    expect(part.health().state).toBe('working')

    proxy.refuse()
    proxy.cut()
    await until(() => part.health().state === 'waiting')
    proxy.heal()
    await until(() => part.health().state === 'working')
  })

  it('waits for its migration, and ends with a logged error when the store is closed', async () => {
    const { start, store, lines } = await open(create, 'empty')
    const part = start()
    await until(() => part.health().lastError)
    expectWarnings(lines, /^warn: could not .*holdfast migrate/)
    await migrate(store, migrations)
    await part.ready

    await store.close()
    await expect(part.done).rejects.toMatchObject({ code: 'STORE_CLOSED' })
    expect(part.health().state).toBe('failed')
    expect(lines).toContainEqual(expect.stringMatching(/^error: .* has ended.*the store is closed/))
  })

  it('is not ready while the database is read-only', async () => {
    const { start, setReadOnly } = await open(create)
    await setReadOnly(true)
    const part = start()
    await until(() => part.health().lastError ?? part.health().lastSuccess)
    expect(part.health()).toMatchObject({
      state: 'starting',
      lastError: expect.stringContaining('read-only'),
    })
    await setReadOnly(false)
    await part.ready
  })

  it('logs one line when it starts, and one when it stops', async () => {
    const { start, lines } = await open(create)
    const part = start()
    await part.ready
    await part.stop()
    await part.done
    expect(part.health().state).toBe('stopped')
    expect(lines.filter((line) => !line.includes('the queue has'))).toEqual([
      expect.stringMatching(/^info: .* has started/),
      expect.stringMatching(/^info: .* has stopped/),
    ])
  })
})

/** Asserts that there are warnings, that all match `pattern`, and that none is repeated. */
function expectWarnings(lines: readonly string[], pattern: RegExp): void {
  const warnings = lines.filter((line) => !line.startsWith('info'))
  expect(warnings).not.toEqual([])
  expect(warnings).toEqual([...new Set(warnings)].map(() => expect.stringMatching(pattern)))
}

it.each(['PostgreSQL', 'holdfast migrate'])(
  'logs one line for a whole worker that waits for %s',
  async (cause) => {
    await using database = await freshDatabase()
    const lines: string[] = []
    const write = (message: string, { err }: { err?: Error }) =>
      void lines.push(`${message}: ${err?.message}`)
    const url = cause === 'PostgreSQL' ? 'postgres://app@127.0.0.1:1/down' : database.url
    const hf = holdfast(url, { log: { info: write, warn: write, error: write } })
    onTestFinished(hf.close)
    const consumer = hf
      .topic('t', { events: { sent: v.string() }, key: String })
      .consumer('g', { sent: nothing })
    const worker = hf.worker([consumer, hf.saga('s', nothing)])
    void worker.start()
    await until(() => worker.health().lastError)
    expect(Object.keys(worker.health().parts)).toEqual(['worker'])
    expect(lines).toEqual([expect.stringMatching(new RegExp(`^could not .*${cause}`))])
  },
)

it('stops a relay and a consumer whose broker is closed', async () => {
  const { store } = await open(PARTS.relay as Create)
  const [broker, outbox] = [storeQueue(store), createOutbox(store)]
  await using relay = outbox.relay({ broker })
  await using consumer = startConsumer(store, { broker, topic: 't', group: 'g', handler: nothing })
  await Promise.all([relay.ready, consumer.ready])
  await broker.close()
  await store.transaction((tx) => outbox.publish(tx, { topic: 't', payload: 1 }))
  for (const { done } of [relay, consumer])
    await expect(done).rejects.toMatchObject({ code: 'BROKER_CLOSED' })
})

/** Creates a store behind a proxy. As in most applications, the pool does not have an error listener. */
async function open(create: Create, contents: Contents = 'all tables') {
  const database = await freshDatabase(contents)
  const admin = new pg.Client({ connectionString: database.url })
  await admin.connect()
  const url = new URL(database.url)
  const proxy = await tcpProxy({ target: { host: url.hostname, port: Number(url.port) } })
  url.host = `${proxy.host}:${proxy.port}`
  const pool = new pg.Pool({ connectionString: url.href })
  const store = postgres(pool)
  const lines: string[] = []
  const write =
    (level: string) =>
    (message: string, { err }: { err?: { message: string } }) => {
      lines.push(`${level}: ${message}: ${err?.message}`)
      throw new Error('the disk of the logger is full')
    }
  const log = { info: write('info'), warn: write('warn'), error: write('error') }
  let part: Background | undefined
  onTestFinished(async () => {
    await part?.stop()
    await Promise.all([pool.end(), admin.end()])
    await proxy.close()
    await database.drop()
  })
  return {
    store,
    proxy,
    lines,
    start(): Background {
      part = create(store, { log })
      return part
    },
    setReadOnly: (isOn: boolean) =>
      admin.query(`alter database ${url.pathname.slice(1)} set default_transaction_read_only = ${isOn}`),
  }
}
