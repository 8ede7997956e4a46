/**
 * The applications of the network tests. Each has default options, or the setup that its guide shows. They record their
 * effects in the table `effect`, which has no unique key, so that a doubled effect would show.
 */
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import { createRequire } from 'node:module'
import { resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { type Holdfast, holdfast, type WorkDefinition } from 'holdfast'
import { etcdLocks } from 'holdfast/etcd'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { kafkaBroker } from 'holdfast/kafka'
import { createLocks, fence } from 'holdfast/lock'
import { natsBroker } from 'holdfast/nats'
import { rabbitmqBroker } from 'holdfast/rabbitmq'
import { redisLocks } from 'holdfast/redis'
import { createReplica, handlePeerRequest, httpPeer } from 'holdfast/replica'
import { createTwoPhase } from 'holdfast/two-phase'
import { zookeeperLocks } from 'holdfast/zookeeper'
import * as v from 'valibot'
import type { Foreign } from '#support/foreign'
import { type Library, libraries, poolOf } from '../../integrations/libraries/libraries.ts'

export interface Workload {
  readonly hf: Holdfast<Foreign>
  readonly work: WorkDefinition[]
  /** Handles request `n`, and is repeated until it succeeds. */
  request?(n: number): Promise<unknown>
  /** Opens all connections of the pool, with the application's own statements. */
  warmUp?(): Promise<unknown>
  /** Resolves once as many transactions are open together as the pool allows. */
  fillPool?(): Promise<unknown>
}

type Execute = (tx: Foreign, statement: string) => unknown

const load = createRequire(resolve('package.json'))
const effect = (kind: string, n: number | string) => `insert into effect (kind, n) values ('${kind}', ${n})`
const keyOf = (n: number) => ({ scope: 'test', idempotencyKey: `request-${n}` })
const executeOwn: Execute = (tx, statement) => tx.execute(statement)

const PG_CLIENT = { connectionTimeoutMillis: 10_000, keepAlive: true, keepAliveInitialDelayMillis: 30_000 }

/** Returns the settings that docs/failures/network-failures.md shows for a library that has its own pool. */
function settingsOf(name: string, url: string): object | undefined {
  const pool = { min: 0, idleTimeoutMillis: 10_000 }
  return {
    'postgres.js': {
      connect_timeout: 10,
      idle_timeout: 10,
      query_timeout: 30,
      target_session_attrs: 'read-write',
    },
    knex: { connection: { connectionString: url, ...PG_CLIENT }, pool },
    sequelize: { dialectOptions: PG_CLIENT },
  }[name]
}

const brokers = {
  async nats(servers: string) {
    const { connect, headers } = load('@nats-io/transport-node')
    const connection = await connect({ servers, maxReconnectAttempts: -1, pingInterval: 10_000 })
    const jetstream = load('@nats-io/jetstream').jetstream(connection)
    return natsBroker({ jetstream, headers }, { createTopics: true })
  },
  rabbitmq(url: string) {
    const { Connection } = load('rabbitmq-client')
    return rabbitmqBroker(() => new Connection({ url, heartbeat: 10 }), { createTopics: true })
  },
  kafka: async (url: string) =>
    kafkaBroker(await import('../../messaging/broker/kafka/driver.ts'), {
      bootstrapBrokers: [new URL(url).host],
      createTopics: true,
    }),
}

const lockEngines = {
  store: () => undefined,
  redis: (url: string) => redisLocks(new (load('ioredis').Redis)(url)),
  etcd: (hosts: string) => etcdLocks(new (load('etcd3').Etcd3)({ hosts })),
  zookeeper: (servers: string) => zookeeperLocks(() => load('node-zookeeper-client').createClient(servers)),
}

export const workloads = {
  url(url: string, maxTransactions: number = 9) {
    const hf = holdfast(url)
    const warmUp = () => times(10, () => hf.transaction((tx) => tx.query('select pg_sleep(2)')))
    return { ...shop(hf, executeOwn), warmUp, fillPool: () => openTogether(hf, executeOwn, maxTransactions) }
  },

  async library(url: string, name: keyof typeof libraries, version: string, driver: 'pg' | 'postgres.js') {
    const load = createRequire(resolve(`test/integrations/libraries/${version}/package.json`))
    const settings = settingsOf(driver === 'pg' ? name : driver, url)
    const place = { load, driver, at: url, max: undefined, settings }
    const db: Library = await libraries[name](place)
    const findsPool = driver === 'pg' && ['pg', 'drizzle', 'typeorm'].includes(name)
    const hf = db.connect(findsPool ? {} : { pool: db.pool ?? poolOf(place) })
    const size = name === 'sequelize' ? 5 : 10
    return {
      ...shop(hf, db.raw),
      warmUp: () => times(size, () => db.transaction((tx) => db.raw(tx, 'select 1 from pg_sleep(2)'))),
      fillPool: () => openTogether(hf, db.raw, size - 1),
    }
  },

  broker: (url: string, name: keyof typeof brokers, address: string) =>
    shop(holdfast(url, { broker: () => brokers[name](address) }), executeOwn),

  /** Publishes events for `holdfast serve` to deliver. */
  publisher(url: string, address: string) {
    const hf = holdfast(url, { broker: () => brokers.nats(address) })
    const tickets = hf.topic('tickets', { events: { placed: v.number() }, key: String })
    return { hf, work: [], request: (n) => hf.once(keyOf(n), (tx) => tickets.publish(tx, 'placed', n)) }
  },

  /** Numbers its effects by counting the earlier ones, so two holders at once would use a number twice. */
  lock(url: string, name: keyof typeof lockEngines, address: string) {
    const hf = holdfast(url)
    const locks = createLocks(hf, { engine: lockEngines[name](address) })
    const request = (n: number) =>
      locks.withLock('ledger', (lock) =>
        hf.once(keyOf(n), async (tx) => {
          await tx.execute(effect('number', "(select count(*) from effect where kind = 'number')"))
          await tx.execute(effect('request', n))
          await fence(hf, tx, lock)
        }),
      )
    return { hf, work: [], request }
  },

  saga(url: string, protocol: 'http' | 'thrift', participant: string) {
    const hf = holdfast(url)
    const saga = hf.saga('order', async (s, n: number) => {
      await s[protocol]('record', { url: participant, input: n, compensate: true })
      await s.transaction('confirm', (tx) => tx.execute(effect('saga', n)))
    })
    return { hf, work: [saga], request: (n) => saga.start(hf, n, { id: `order-${n}` }) }
  },

  async participant(url: string, port: number) {
    const hf = holdfast(url)
    const step = sagaStep(hf, {
      schema: v.number(),
      do: (tx, n) => tx.execute(effect('step', n)),
      compensate: (tx, n) => tx.execute(effect('compensation', Number(n))),
    })
    await listen(port, toNodeHandler(step))
    return { hf, work: [] }
  },

  /** Only stores the requests. Python reads them. */
  frontDesk(url: string) {
    const hf = holdfast(url)
    return { hf, work: [], request: (n) => hf.once(keyOf(n), (tx) => tx.execute(effect('request', n))) }
  },

  twoPhase(shopUrl: string, bankUrl: string) {
    const hf = holdfast(shopUrl)
    const both = createTwoPhase(hf, { shop: hf, bank: holdfast(bankUrl) })
    const request = (n: number) =>
      both.once(keyOf(n), async (tx) => {
        await tx.shop.execute(effect('shop', n))
        await tx.bank.execute(effect('bank', n))
      })
    return { hf, work: [both.recovery], request }
  },

  async officeReplica(url: string, port: number) {
    const { hf, replica } = openReplica(url, 'office')
    const copies = replica.changes('order').consumer('copies', {
      changed: (tx, { key }) => tx.execute(effect('copy', key)),
    })
    await listen(port, async (request, response) => {
      const { status, body } = await handlePeerRequest(replica, await text(request).catch(() => ''))
      response.writeHead(status, { 'content-type': 'application/json' }).end(body)
    })
    return { hf, work: [replica.replication(), copies] }
  },

  shopReplica(url: string, office: string) {
    const { hf, replica } = openReplica(url, 'shop')
    return {
      hf,
      work: [replica.replication({ peers: { office: httpPeer({ url: office }) } })],
      request: (n) => hf.once(keyOf(n), async (tx) => void (await replica.put(tx, 'order', String(n), n))),
    }
  },
} satisfies Record<string, (...given: never[]) => Workload | Promise<Workload>>

/** A request starts a job and publishes an event. The job ignores errors, and the handler has only one attempt. */
function shop(hf: Holdfast<Foreign>, execute: Execute): Workload {
  const record = async (tx: Foreign, kind: string, n: number) => void (await execute(tx, effect(kind, n)))
  const orders = hf.topic('orders', { events: { placed: v.number() }, key: String })
  const billing = orders.consumer(
    'billing',
    { placed: (tx, n) => record(tx, 'event', n) },
    { retry: { maxAttempts: 1 } },
  )
  const job = hf.job('import', (n: number) =>
    hf.once({ ...keyOf(n), scope: 'import' }, (tx) => record(tx, 'job', n)).catch(() => {}),
  )
  const request = (n: number) =>
    hf.once(keyOf(n), async (tx) => {
      await record(tx, 'request', n)
      await orders.publish(tx, 'placed', n)
      await job.start(tx, n)
    })
  return { hf, work: [billing, job], request }
}

function openTogether(hf: Holdfast<Foreign>, execute: Execute, count: number): Promise<unknown> {
  const waiting: (() => void)[] = []
  return times(count, () =>
    hf.transaction(async (tx) => {
      await execute(tx, 'select 1')
      await new Promise<void>((resolve) => {
        if (waiting.push(resolve) === count) for (const resume of waiting) resume()
      })
    }),
  )
}

function openReplica(url: string, id: string) {
  const hf = holdfast(url)
  const collections = { order: { merge: 'last-writer-wins', changes: id === 'office' } } as const
  return { hf, replica: createReplica(hf, { id, members: ['office', 'shop'], collections }) }
}

const times = (length: number, run: () => unknown) => Promise.all(Array.from({ length }, run))
const listen = (port: number, handle: RequestListener) =>
  once(createServer(handle).listen(port, '127.0.0.1'), 'listening')
