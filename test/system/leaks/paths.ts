/** The long-running paths. Each starts its workers, and returns a function that takes the path once. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { EventEmitter, once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { holdfast, sql } from 'holdfast'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { createLocks } from 'holdfast/lock'
import { natsBroker } from 'holdfast/nats'
import { createReplica } from 'holdfast/replica'
import * as v from 'valibot'
import { internalsOf } from '../../../src/api/internals.ts'
import { host } from '../../../src/cli/serve/host.ts'
import { readServeConfig } from '../../../src/cli/serve/read-config.ts'
import { handler } from '../../../src/integrations/thrift-server/handler.ts'
import { listenOnSocket } from '../../../src/integrations/thrift-server/listener.ts'
import { resolveSettings } from '../../../src/integrations/thrift-server/options.ts'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import { acquireLock, holdfastStep, releaseLock } from '../../../src/primitives/thrift/idl.ts'
import { returnConnection, takeConnection } from '../../../src/primitives/thrift/pool.ts'
import { startServing } from '../../../src/serve/start-serving.ts'

type Hf = ReturnType<typeof holdfast>
type Call = (n: number) => Promise<unknown>

/** Like the signal with which an application shuts down, it lives as long as the process. */
const { signal } = new AbortController()
/** Emits the key of each event that has reached its destination. */
const arrivals = new EventEmitter().setMaxListeners(0)
const TOPIC = `leaks-${randomUUID()}`
/** Counting blocks the event loop, which must not end a lease. */
const ttlMs = 600_000
const ANY_PORT = { port: 0, token: 'unauthenticated' }

export type PathName = keyof typeof PATHS

export const PATHS = {
  async 'a relay and its consumer'(servers) {
    const { connect, headers } = await import('@nats-io/transport-node')
    const { jetstream } = await import('@nats-io/jetstream')
    const driver = { jetstream: jetstream(await connect({ servers })), headers }
    return consume(
      await open('sqlite::memory:', { broker: () => natsBroker(driver, { createTopics: true }) }),
    )
  },

  async 'a direct broker'(url) {
    const broker = directBroker({
      async handle({ key }, context) {
        context.signal.throwIfAborted()
        arrivals.emit(String(key))
      },
    })
    const hf = await open(url, { broker: () => broker })
    await hf.worker([], { ttlMs }).start()
    return eventsOf(hf).deliver
  },

  'a consumer of the default queue': async (url) => consume(await open(url)),

  async 'HTTP and Thrift steps in branches'(url) {
    const hf = await open(url)
    const http = await listen(toNodeHandler(sagaStep(await open(url), { do: async () => 1 })))
    const { port } = await listenOnSocket(resolveSettings(ANY_PORT, internalsOf('test', hf).log), [
      handler(holdfastStep, async () => ({ resultJson: '1', repeated: false })),
    ])
    const saga = hf.saga('remote', (s) =>
      s.all('both', {
        http: (branch) => branch.http('call', { url: http, input: 1, compensate: false }),
        thrift: (branch) =>
          branch.thrift('call', { url: `thrift://127.0.0.1:${port}/step`, input: 1, compensate: false }),
      }),
    )
    await hf.worker([saga], { ttlMs }).start()
    return () => saga.run(undefined)
  },

  async serve(folder) {
    const [store, file] = [`sqlite:${join(folder, 'store.db')}`, join(folder, 'holdfast.json')]
    const url = await listen(async (request, response) => {
      arrivals.emit(JSON.parse(await text(request)).key)
      response.writeHead(200, { 'content-type': 'application/json' }).end('{"handled":true}')
    })
    writeFileSync(
      file,
      JSON.stringify({ store, ttlMs, listen: ANY_PORT, services: { shop: { url, topics: [TOPIC] } } }),
    )
    const { deliver } = eventsOf(await open(store))
    const { server, workers } = await startServing(
      readServeConfig(file, {}),
      { migrate: false, host },
      { closers: [], stores: [] },
    )
    assert(server)
    for (const worker of workers) await worker.start()
    return async (n) => {
      const connection = takeConnection(server)
      const { success: held } = await connection.call(acquireLock, { name: `lock ${n}` })
      assert(held)
      await connection.call(releaseLock, { held })
      returnConnection(server, connection)
      await deliver(n)
    }
  },

  async locks(url) {
    const locks = createLocks(await open(url))
    // Two calls compete for each name.
    return (n) => locks.withLock(`lock ${n >> 1}`, (lock) => lock.signal.throwIfAborted(), { signal })
  },

  async jobs(url) {
    const hf = await open(url)
    const job = hf.job('job', async (_: number, context) => {
      context.signal.throwIfAborted()
      await context.transaction('read', (tx) => tx.query(sql`select 1`))
    })
    await hf.worker([job], { ttlMs }).start()
    return async (n) => (await job.start(hf, n)).result({ signal })
  },

  async 'replica exchanges'(url) {
    const settings = {
      members: ['shop', 'office'],
      collections: { price: { merge: 'last-writer-wins' } },
    } as const
    const office = createReplica(await open(url), { id: 'office', ...settings })
    const peer = { ask: (question: unknown) => office.answer(question) }
    const hf = await open(url)
    const replication = createReplica(hf, { id: 'shop', ...settings }).replication({
      peers: { office: peer },
    })
    await hf.worker([replication], { ttlMs }).start()
    // The pulls run one after another, so that each is an exchange of its own.
    let last: Promise<unknown> = Promise.resolve()
    return () => {
      last = last.then(() => replication.pull('office'))
      return last
    }
  },

  async transactions(url) {
    const hf = await open(url)
    return async (n) => {
      const ofRequest = AbortSignal.any([new AbortController().signal])
      await hf.transaction((tx) => tx.query(sql`select 1`), { signal: n % 2 === 0 ? signal : ofRequest })
    }
  },
} satisfies Record<string, (address: string) => Promise<Call>>

async function open(url: string, options: Parameters<typeof holdfast>[1] = {}): Promise<Hf> {
  const hf = holdfast(url, options)
  await hf.migrate()
  return hf
}

function eventsOf(hf: Hf) {
  const topic = hf.topic(TOPIC, { events: { sent: v.number() }, key: (n) => `key ${n}` })
  const deliver: Call = (n) =>
    Promise.all([once(arrivals, `key ${n}`), hf.transaction((tx) => topic.publish(tx, 'sent', n))])
  return { topic, deliver }
}

async function consume(hf: Hf): Promise<Call> {
  const { topic, deliver } = eventsOf(hf)
  await hf
    .worker([topic.consumer('reader', { sent: (_, n) => void arrivals.emit(`key ${n}`) })], { ttlMs })
    .start()
  return deliver
}

async function listen(listener: RequestListener): Promise<string> {
  const server = createServer(listener)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/holdfast`
}
