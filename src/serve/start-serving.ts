/** Builds everything that `holdfast serve` runs from its configuration. */

import { findWork } from '../admin/actions/named-work.ts'
import { closeWithinTimeout } from '../api/drivers/closing.ts'
import type { HoldfastOptions } from '../api/holdfast.ts'
import { createIdGenerator } from '../api/ids.ts'
import {
  type AnyHoldfast,
  INTERNALS,
  type Internals,
  stopWorkers,
  WORK,
  type WorkDefinition,
} from '../api/internals.ts'
import { holdfast } from '../api/open-url.ts'
import type { Worker } from '../api/worker.ts'
import { isHoldfastError } from '../core/errors/errors.ts'
import { feistel } from '../id/feistel.ts'
import { serveThrift, type ThriftServer } from '../integrations/thrift-server/index.ts'
import { keepProbing } from '../integrations/thrift-server/serve-thrift.ts'
import { isStoreFailure } from '../primitives/callback/blame.ts'
import { type Background, background } from '../primitives/worker/background.ts'
import { every } from '../primitives/worker/every.ts'
import { sql } from '../store/sql/sql.ts'
import type { ResolvedDefinition } from '../work/definition/definition.ts'
import { startRequested } from '../work/start/start-requests.ts'
import { DATABASE_ADDRESS, type ServeConfig } from './config.ts'
import { defineDeclaredTransaction } from './declared-transaction.ts'
import { defineDelivery } from './deliver-events.ts'
import { endpointOf } from './endpoint.ts'
import type { ServeHost } from './host.ts'
import { type Monitor, startMonitor } from './monitor.ts'
import { sharedQueueBroker } from './shared-queue-broker.ts'
import { serveLog } from './turned-away.ts'

interface Serving {
  /** Undefined without `listen`. */
  readonly server: ThriftServer | undefined
  readonly monitor: Monitor | undefined
  /** One for each database. They have not started yet. */
  readonly workers: readonly Worker[]
}

interface Database {
  /** Where the database appears in the configuration, such as `databases[0]`. */
  readonly name: string
  readonly hf: ReturnType<typeof holdfast>
}

/** How many of the runner's slots stay available even if the calls to every service hang. */
const SPARE_SLOTS = 100
const SLOTS_MAX = 100_000
const REQUEST_POLL_MS = 500
const MIGRATION_RETRY_MS = 1_000
/** A database that is frozen, or down behind a proxy, accepts connections but never replies. */
const FIRST_REPLY_MS = 5_000

/** What `startServing` has opened, even if it has thrown. */
export interface Opened {
  readonly closers: (() => unknown)[]
  readonly stores: Internals[]
}

export function stopServing({ closers, stores }: Opened): Promise<void> {
  return closeWithinTimeout(stores, async () => {
    for (const close of closers.reverse()) await close()
  })
}

export async function startServing(
  config: ServeConfig,
  { migrate, host }: { readonly migrate: boolean; readonly host: ServeHost },
  { closers, stores }: Opened,
): Promise<Serving> {
  const { services, listen, broker, ttlMs } = config
  const endpoints = services.map((service) => [service, endpointOf(service, host)] as const)
  const locks = listen && config.locks ? await host.openLocks(config.locks) : undefined
  if (locks !== undefined) closers.push(locks.close, () => locks.engine.close())
  const { hf, others, all } = await openDatabases(config, host, closers)
  stores.push(...all.map((one) => one.hf[INTERNALS]))
  const migrations = migrate ? all.map(migrateWhenAvailable) : []
  await Promise.allSettled(migrations) // so that none is still running when a failure closes the databases
  await Promise.all(migrations)

  const deliveriesFrom = (source: typeof hf) =>
    endpoints.flatMap(([service, endpoint]) =>
      service.topics.map((topic) => defineDelivery(source, service, endpoint, topic)),
    )
  const transaction = defineDeclaredTransaction(
    hf,
    new Map(endpoints.map(([{ name }, to]) => [name, to])),
    others.map((other) => other.hf[INTERNALS].store),
  )
  const slots = endpoints.reduce((sum, [, { steps }]) => sum + steps.limit, SPARE_SLOTS)
  const concurrency = Math.min(slots, SLOTS_MAX)
  const databases = [
    { name: 'store', hf, worker: hf.worker([transaction, ...deliveriesFrom(hf)], { ttlMs, concurrency }) },
    ...others.map((other) => {
      // With a broker, the consumers in the main store receive the events of all databases, so an additional
      // database needs no consumers of its own.
      const work = [defineStartsFrom(other.hf, transaction), ...(broker ? [] : deliveriesFrom(other.hf))]
      return { ...other, worker: other.hf.worker(work, { ttlMs }) }
    }),
  ]

  const ids =
    listen &&
    config.ids &&
    createIdGenerator(hf, { permutation: feistel({ key: BigInt(`0x${config.ids.key}`) }) })
  if (ids !== undefined) closers.push(() => ids.close())
  const tls = listen?.tls && {
    cert: host.readText(listen.tls.certFile),
    key: host.readText(listen.tls.keyFile),
  }
  const server =
    listen &&
    (await serveThrift(hf, {
      ...listen,
      tls,
      work: [transaction],
      lockEngine: locks?.engine,
      ids,
    }))
  closers.push(() => Promise.all(databases.map((one) => stopWorkers(one.hf[INTERNALS]))))
  const monitor = config.monitor && (await startMonitor(config.monitor, server ?? watchStore(hf), databases))
  if (monitor !== undefined) closers.push(monitor.close)
  return { server, monitor, workers: databases.map(({ worker }) => worker) }
}

/** Opens the store, the other databases, and the database that serves as their broker, if there is one. */
async function openDatabases(
  { store, databases, schema, broker }: ServeConfig,
  host: ServeHost,
  closers: (() => unknown)[],
) {
  const connections: (() => unknown)[] = []
  closers.push(() => Promise.all(connections.map((close) => close())))
  const all: Database[] = []
  function open(name: string, url: string, openBroker?: HoldfastOptions['broker']) {
    const opened = holdfast(url, {
      broker: openBroker,
      log: serveLog,
      schema: url.startsWith('sqlite:') ? undefined : schema,
    })
    closers.push(() => opened.close())
    const database = { name, hf: opened }
    all.push(database)
    return database
  }
  const shared = broker && DATABASE_ADDRESS.test(broker.url) ? open('broker', broker.url).hf : undefined
  const external = broker && !shared ? await host.brokerFactory(broker, connections) : undefined
  const brokerOf = (otherUrl?: string) =>
    broker && shared ? () => sharedQueueBroker(shared, broker, otherUrl) : external
  const others = [...new Set(databases)]
    .filter((url) => url !== store)
    .map((url) => open(`databases[${databases.indexOf(url)}]`, url, brokerOf(url)))
  return { hf: open('store', store, brokerOf()).hf, others, all }
}

/** If the database is unavailable, keeps trying in the background, so that the others can be served. */
async function migrateWhenAvailable({ name, hf }: Database): Promise<void> {
  const { store, log, workers } = hf[INTERNALS]
  try {
    await store.autocommit(sql`select 1`, { readOnly: true, timeoutMs: FIRST_REPLY_MS })
    await hf.migrate()
  } catch (error) {
    if (!isStoreFailure(error) && !isHoldfastError(error, 'TRANSACTION_TIMEOUT')) throw error
    const about = {
      name: 'migration',
      fields: { database: name },
      clock: store.clock,
      log,
      drainTimeoutMs: 0,
    }
    const part = background(about, (life) =>
      every(life, { name: 'migrate a database', intervalMs: MIGRATION_RETRY_MS }, async () => {
        await hf.migrate()
        void part.stop()
      }),
    )
    workers.add((limits) => part.stop(limits))
  }
}

/** Probes the store for `/health`, as the Thrift server does if there is one. */
function watchStore({ [INTERNALS]: { store, log, workers } }: AnyHoldfast): Background {
  const part = background({ name: 'health check', clock: store.clock, log, drainTimeoutMs: 0 }, (life) =>
    keepProbing(life, 'use the store', () => findWork(store, [])),
  )
  workers.add((limits) => part.stop(limits))
  return part
}

/** Starts the transactions that were submitted in another database. They run in the store, like all others. */
function defineStartsFrom(
  { [INTERNALS]: owner }: AnyHoldfast,
  { [WORK]: transaction }: WorkDefinition,
): WorkDefinition {
  const { store, log } = owner
  const route = { source: store, target: transaction.owner.store }
  const name = 'submitted transactions'
  const create = () =>
    background({ name, clock: store.clock, log, drainTimeoutMs: 1_000 }, (life) =>
      every(life, { name: `start ${name}`, intervalMs: REQUEST_POLL_MS }, async (signal) => {
        life.started()
        await startRequested(route, transaction.definition as ResolvedDefinition, signal)
      }),
    )
  return { [WORK]: { owner, part: { name, create } } }
}
