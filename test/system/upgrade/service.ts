/**
 * A service that runs unchanged on both releases, with the public API and default options. The test calls its
 * operations through the standard input. Each effect is a row in a table that accepts every duplicate, and names
 * the release that asked for the work and the release that did it.
 */
import { once } from 'node:events'
import { appendFile, mkdir, rmdir } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { inspect } from 'node:util'
import { holdfast, type OwnTransaction, silentLog, sql, type Worker } from 'holdfast'
import { createIdGenerator, feistel, fileCounter } from 'holdfast/id'
import { createLocks, type ExclusiveLock, fence } from 'holdfast/lock'
import { createReplica, defineCollection, handlePeerRequest, httpPeer, pnCounter } from 'holdfast/replica'
import * as v from 'valibot'
import { brokerAt, type LockServer, lockEngineAt } from './drivers.ts'

export interface Settings {
  readonly store: string
  /** The names of the topic and of the lock, because tests share their brokers and lock servers. */
  readonly name?: string
  readonly broker?: string
  readonly lockServer?: LockServer
  readonly member?: 'shop' | 'office'
}

const given: Settings & { release: string } = JSON.parse(process.argv[2] as string)
const { release, store, name = 'orders', broker, lockServer, member = 'shop' } = given

const hf = holdfast(store, {
  log: { ...silentLog, warn: console.error, error: console.error },
  ...(broker && { broker: await brokerAt(broker) }),
})

const Order = v.object({ id: v.string(), key: v.string(), origin: v.string() })
type Order = v.InferOutput<typeof Order>

const note = (tx: OwnTransaction, kind: string, { id, key, origin }: Order) =>
  tx.execute(sql`
    insert into effect (kind, id, key, origin, actor) values (${kind}, ${id}, ${key}, ${origin}, ${release})`)

const orders = hf.topic(name, { events: { placed: Order }, key: ({ key }) => key })
const kitchen = orders.consumer('kitchen', { placed: (tx, order) => note(tx, 'event', order) })
const receipt = hf.job('receipt', (order: Order, job) =>
  job.transaction('send', (tx) => note(tx, 'job', order)),
)
const checkout = hf.saga('checkout', async (s, order: Order) => {
  const beganOn = await s.transaction('reserve', (tx) => note(tx, 'saga begun', order).then(() => release))
  await s.receive('paid')
  await s.transaction('ship', (tx) => note(tx, 'saga finished', { ...order, origin: beganOn }))
})
const report = hf.cron('report', '* * * * * *', (tx, tick) =>
  note(tx, 'tick', { id: tick.toISOString(), key: '', origin: '' }),
)

const permutation = feistel({ key: 7n })
const ids = createIdGenerator(hf, { permutation })
const locks = createLocks(hf, lockServer ? { engine: await lockEngineAt(lockServer) } : {})
const replica = createReplica(hf, {
  id: member,
  members: ['shop', 'office'],
  collections: { sold: { merge: pnCounter }, menu: defineCollection<string>({ merge: 'multi-value' }) },
})
const countSale = (tx: OwnTransaction) =>
  replica.update(tx, 'sold', 'soup', (sold, writer) => pnCounter.add(sold, writer, 1))

let worker: Worker | undefined
let held: ExclusiveLock | undefined
let stalled: Promise<string>
const resumed = Promise.withResolvers<void>()

const operations = {
  /** Returns the file from which this process has loaded Holdfast. */
  library: async () => import.meta.resolve('holdfast'),

  async startWorker(only?: 'consumer') {
    worker = hf.worker(only ? [kitchen] : [kitchen, receipt, checkout, report])
    await worker.start()
  },
  stopWorker: async () => void (await worker?.stop()),
  drain: () => hf.worker([kitchen, receipt]).drain(),
  /** Sends the events in the outbox to the broker. */
  relay: () => hf.worker([]).drain(),
  close: () => hf.close(),

  /** Returns the release that has handled the first request with this id. */
  order(id: string, key: string) {
    const order = { id, key, origin: release }
    return hf.once({ scope: key, idempotencyKey: id, input: { id } }, async (tx) => {
      await note(tx, 'request', order)
      await orders.publish(tx, 'placed', order)
      await receipt.start(tx, order)
      await checkout.start(tx, order, { id })
      await countSale(tx)
      return release
    })
  },
  pay: async (id: string) => void (await checkout.get(id).signal('paid', null)),
  publish: (id: string, key: string) =>
    hf.transaction((tx) => orders.publish(tx, 'placed', { id, key, origin: release })),

  nextId: async () => String(await ids.next()),
  async nextIdsFromFile(path: string, count: number) {
    const fromFile = createIdGenerator(fileCounter(path), { instance: 7, permutation })
    const made = []
    for (let i = 0; i < count; i++) made.push(String(await fromFile.next()))
    await fromFile[Symbol.asyncDispose]()
    return made
  },
  sequencesOf: async (made: string[]) => made.map((id) => Number(ids.decode(BigInt(id)).sequence)),

  /** `mkdir` fails if another process is inside the lock. The file lists the tokens in the order of their use. */
  useLock: (folder: string) =>
    locks.withLock(name, async (lock) => {
      await mkdir(`${folder}/inside`)
      await hf.transaction((tx) => fence(hf, tx, lock))
      await appendFile(`${folder}/tokens`, `${lock.token}\n`)
      await rmdir(`${folder}/inside`)
    }),
  async acquire() {
    held = await locks.acquire(name)
    return String(held.token)
  },
  async isLockFree() {
    const lock = await locks.tryAcquire(name)
    await lock?.release()
    return lock !== undefined
  },
  release: async () => void (await held?.release()),
  /** Takes the lock, and begins a write that waits for `resume`. */
  stall: () =>
    new Promise<void>((resolve) => {
      const write = async () => {
        await hf.transaction((tx) => tx.query('select 1'))
        resolve()
        await resumed.promise
        await hf.transaction((tx) => tx.query('select 1'))
      }
      stalled = locks.withLock(name, write).then(
        () => 'committed',
        ({ code }) => code,
      )
    }),
  resume() {
    resumed.resolve()
    return stalled
  },
  async takeOver() {
    await locks.forceRelease(name)
    await locks.withLock(name, () => hf.transaction((tx) => tx.query('select 1')))
  },

  countSale: async () => void (await hf.transaction(countSale)),
  sold: async () => Number(pnCounter.total((await replica.get('sold', 'soup')).value ?? pnCounter.empty)),
  menu: async () => [...(await replica.get('menu', 'today')).values].sort(),
  /** Replaces the values that this member has. */
  async setMenu(dish: string) {
    const { context } = await replica.get('menu', 'today')
    await hf.transaction((tx) => replica.put(tx, 'menu', 'today', dish, { context }))
  },
  /** Returns the URL at which this member answers its peers. */
  async listen() {
    const server = createServer(async (request, response) => {
      const { status, body } = await handlePeerRequest(replica, await text(request))
      response.writeHead(status, { 'content-type': 'application/json' }).end(body)
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  },
  async exchangeWithOffice(url: string) {
    const replication = replica.replication({ peers: { office: httpPeer({ url }) } })
    const exchanging = hf.worker([replication])
    await exchanging.start()
    await replication.pull('office')
    await exchanging.stop()
  },
}
export type Operations = typeof operations

createInterface({ input: process.stdin }).on('line', (line) => {
  const { call, operation, args } = JSON.parse(line)
  const run = operations[operation as keyof Operations] as (...args: unknown[]) => Promise<unknown>
  run(...args).then(
    (value) => console.log(JSON.stringify({ call, value })),
    (error) => console.log(JSON.stringify({ call, error: inspect(error) })),
  )
})
