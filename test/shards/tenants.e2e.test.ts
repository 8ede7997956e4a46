/**
 * The rules of `createShards` that need no crash.
 * @module-tag slow
 */

import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { jetstream } from '@nats-io/jetstream'
import { connect, headers } from '@nats-io/transport-node'
import {
  databaseBroker,
  defineSagaReplies,
  type HoldfastOptions,
  holdfast,
  replyToSaga,
  sagaHandler,
  silentLog,
} from 'holdfast'
import { createAdmin, createStudio } from 'holdfast/admin'
import { idempotent } from 'holdfast/http'
import { createLocks, defineLeader } from 'holdfast/lock'
import { natsBroker } from 'holdfast/nats'
import { createMetrics } from 'holdfast/prometheus'
import { createShards, inEveryStore, inStoreOfKey } from 'holdfast/shards'
import { memoryBroker } from 'holdfast/testing'
import { serveThrift } from 'holdfast/thrift'
import * as v from 'valibot'
import { describe, expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freshHoldfast } from '#support/fresh-holdfast'
import { describeWith, natsServer } from '#support/servers'
import { type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { acquireLock } from '../../src/primitives/thrift/idl.ts'
import { holdfast as command } from '../cli/run.ts'
import { clientOf, TOKEN } from '../integrations/thrift-server/served.ts'

const MISMATCH = { code: 'SHARD_MISMATCH' }
const DOWN = 'postgres://app@127.0.0.1:1/down'
const byPrefix = { storeOf: (key: string) => key[0], home: 'a' }
const nothing = () => ({ work: [] })

/** Returns three databases. Each call opens one as a new process would. */
async function databases(kind: StoreKind, options?: HoldfastOptions) {
  const one = async () => {
    const fresh = await freshHoldfast(kind)
    onTestFinished(async () => fresh[Symbol.asyncDispose]())
    return () => closed(holdfast(fresh.url, options))
  }
  return [await one(), await one(), await one()] as const
}

function closed<T extends { close(): Promise<void> }>(resource: T): T {
  onTestFinished(() => resource.close())
  return resource
}

describe.each(storeKinds)('stores on %s', (kind) => {
  it('reject a process that maps keys differently, and accept an additional store', async () => {
    const [a, b, c] = await databases(kind)
    const open = (stores: Record<string, ReturnType<typeof a>>, map = {}) =>
      closed(createShards({ stores, ...byPrefix, ...map }, nothing))
    const first = open({ a: a(), b: b() })
    for (const key of ['a1', 'b1']) expect((await first.of(key)).name).toBe(key[0])
    await expect(first.of('c1')).rejects.toThrow('no store "c"')
    for (const key of [undefined, '', 1.5]) await expect(first.of(key as never)).rejects.toThrow('shards.of')

    await expect(open({ a: a(), b: b() }, { storeOf: () => 'b' }).of('a1')).rejects.toMatchObject(MISMATCH)
    await expect(open({ a: a() }, { storeOf: () => 'a' }).of('b1')).rejects.toMatchObject(MISMATCH)
    await expect(open({ a: b(), b: a() }).of('a2')).rejects.toMatchObject(MISMATCH)
    await expect(open({ a: a(), b: c() }).of('b2')).rejects.toMatchObject(MISMATCH)
    await expect(open({ a: a(), b: b() }, { home: 'b' }).worker().start()).rejects.toMatchObject(MISMATCH)
    await expect(open({ a: a(), b: b(), c: c() }, { storeOf: () => 'c' }).of('b1')).rejects.toMatchObject(
      MISMATCH,
    )

    const grown = open({ a: a(), b: b(), c: c() })
    for (const key of ['a1', 'b1', 'c1']) expect((await grown.of(key)).name).toBe(key[0])
    expect((await open({ a: a(), b: b() }).of('b3')).name).toBe('b')

    // The home store is down when this key is recorded. It must not later record a wrong mapping, which it
    // would then trust.
    await open({ a: closed(holdfast(DOWN)), b: b(), c: c() }).of('b4')
    const wrong = () => open({ a: a(), b: b(), c: c() }, { storeOf: () => 'a' })
    await expect(wrong().of('b4')).rejects.toMatchObject(MISMATCH)
    await expect(wrong().of('b4')).rejects.toMatchObject(MISMATCH)
  })

  it('assign a new key only once if processes with different mappings race for it', async () => {
    const [a, b, c] = await databases(kind)
    const rivals = ['a', 'b', 'c'].map((name) =>
      createShards({ stores: { a: a(), b: b(), c: c() }, storeOf: () => name, home: 'a' }, nothing),
    )
    for (let key = 0; key < 10; key++) {
      const results = await Promise.all(
        rivals.map((rival) =>
          rival.of(key).then(
            () => 'taken',
            (error) => error.code,
          ),
        ),
      )
      expect(results.sort()).toEqual(['SHARD_MISMATCH', 'SHARD_MISMATCH', 'taken'])
    }
  })

  it('keep schedules, leaders and locks in the home store, and run a tenant that is added later', async () => {
    const [a, b, c] = await databases(kind)
    const seen = new Set<string>()
    const shards = closed(
      createShards({ stores: { a: a(), b: b() }, ...byPrefix }, (hf, name) => {
        const job = hf.saga('job', async () => name)
        const tick = (what: string) => hf.cron(what, '* * * * * *', () => void seen.add(`${what} ${name}`))
        const leader = defineLeader(hf, 'leader', async () => void seen.add(`leader ${name}`))
        return { job, locks: createLocks(hf), work: [job, leader, tick('once'), inEveryStore(tick('each'))] }
      }),
    )
    await shards.worker().start()
    await shards.add('c', c())
    await expect(shards.add('d', c())).rejects.toMatchObject(MISMATCH)
    const [inB, inC] = [await shards.of('b'), await shards.of('c')]
    expect(await inC.job.run(undefined)).toBe('c')
    await inB.locks.withLock('one', async () => expect(await inC.locks.tryAcquire('one')).toBeUndefined())
    await expect.poll(() => [...seen].sort()).toEqual(['each a', 'each b', 'each c', 'leader a', 'once a'])
  })
})

describe.each(storeKinds)('a tenant on %s', (kind) => {
  function tenants(stores: Record<string, ReturnType<typeof holdfast>>, map = {}) {
    const handled: string[] = []
    const shards = createShards({ stores, ...byPrefix, ...map }, (hf) => {
      const orders = hf.topic('orders', { events: { placed: v.string() }, key: (key) => key })
      const job = hf.saga('job', (s) => s.sleep('wait', 10))
      return { orders, job, work: [orders.consumer('mail', { placed: (_, key) => handled.push(key) }), job] }
    })
    async function place(key: string): Promise<void> {
      const { hf, orders } = await shards.of(key)
      await hf.transaction((tx) => orders.publish(tx, 'placed', key))
    }
    return { shards: closed(shards), handled, place }
  }

  it('whose database was recreated does not stop other tenants, and works again after `remove`', async () => {
    const [a, b, recreated] = await databases(kind, { log: silentLog })
    await tenants({ a: a(), b: b() }).shards.of('b1')

    const { shards, handled, place } = tenants({ a: a(), b: recreated() })
    const worker = shards.worker()
    await shards.migrate()
    await worker.start()
    await place('a1')
    await until(() => handled.includes('a1'))
    await expect(place('b1')).rejects.toMatchObject(MISMATCH)
    expect(await worker.drain()).toBe(false)
    // A supervisor would restart a process that is `failed`.
    await expect.poll(worker.health).toMatchObject({
      state: 'waiting',
      parts: { a: { state: 'working' }, b: { state: 'failed', lastError: expect.stringContaining('"b"') } },
    })

    await tenants({ a: a(), b: recreated() }).shards.remove('b')
    await place('b1')
    await until(() => handled.includes('b1') && worker.health().state === 'working')
  })

  it('is removed only if it has no unfinished work, and then releases its keys and rejects work', async () => {
    const [a, b] = await databases(kind, { log: silentLog })
    const [old, { shards, place }] = [tenants({ a: a(), b: b() }), tenants({ a: a(), b: b() })]
    await old.shards.of('b1')
    await place('b1')
    const { hf, job } = await shards.of('b1')
    await job.start(hf, undefined)
    await expect(shards.remove('b', { force: true })).rejects.toThrow('unfinished work: 1 event, 1 work item')
    const worker = shards.worker()
    await worker.start()
    await worker.drain()
    await expect(shards.remove('a')).rejects.toThrow('home')
    await expect(shards.remove('c', { force: true })).rejects.toThrow('no store')

    expect(await shards.remove('b')).toEqual({ keys: 1, unreachable: [] })
    expect(Object.keys(worker.health().parts)).toEqual(['a'])
    await expect(shards.of('b1')).rejects.toThrow('no store "b"')
    await expect(old.place('b1')).rejects.toMatchObject({ outcome: 'not-applied' })
    await expect(tenants({ a: a(), b: b() }).shards.of('b2')).rejects.toThrow('removed')
    expect((await tenants({ a: a(), b: b() }, { storeOf: () => 'a' }).shards.of('b1')).name).toBe('a')
  })

  it('that cannot be checked for unfinished work is removed only by force', async () => {
    const [a, b, c] = await databases(kind, { log: silentLog })
    const before = tenants({ a: a(), b: b(), c: c() }).shards
    for (const key of ['b1', 'c1']) await before.of(key)
    const { shards } = tenants({ a: a(), b: holdfast(DOWN) }, { storeOf: () => 'a' })
    for (const name of ['b', 'c']) await expect(shards.remove(name)).rejects.toThrow('force')
    await expect(shards.of('c1')).rejects.toMatchObject(MISMATCH)
    expect(await shards.remove('c', { force: true })).toEqual({ keys: 1, unreachable: ['b'] })
    expect(await shards.remove('b', { force: true })).toEqual({ keys: 1, unreachable: [] })
    for (const key of ['b1', 'c1']) expect((await shards.of(key)).name).toBe('a')
  })
})

describeWith(await natsServer(), 'stores that share a broker', (url) => {
  it('handle each event in one store, and receive the replies to their sagas', async () => {
    const connection = closed(await connect({ servers: url }))
    const broker = () => natsBroker({ jetstream: jetstream(connection), headers }, { createTopics: true })
    const [a, b, other] = await databases('postgres', { broker })
    const name = `transfers${process.pid}`
    const definition = { events: { sent: v.string(), asked: v.string() }, key: (to: string) => to }
    const handled: string[] = []
    const shards = closed(
      createShards({ stores: { a: a(), b: b() }, ...byPrefix }, (hf, store) => {
        const topic = hf.topic(name, definition)
        const replies = defineSagaReplies(hf, `${name}-replies`)
        const note = (what: string) => ({
          sent: (_: unknown, to: string) => void handled.push(`${what} ${to} in ${store}`),
        })
        const asked = sagaHandler(hf, (tx, _: string, { replyTo }) => replyToSaga(hf, tx, replyTo, store))
        const ask = hf.saga('ask', (s, to: string) =>
          s.message('ask', topic, 'asked', to, { reply: { on: replies } }),
        )
        const credit = inStoreOfKey(
          topic.consumer('credit', { ...note('credit'), asked }, { retry: { maxAttempts: 1 } }),
        )
        return { topic, ask, work: [topic.consumer('debit', note('debit')), credit, ask, replies] }
      }),
    )
    const foreign = other()
    const worker = shards.worker()
    await Promise.all([worker.start(), foreign.worker([]).start()])
    const { hf, topic, ask } = await shards.of('a')
    for (const to of ['a1', 'b1', 'x1']) await hf.transaction((tx) => topic.publish(tx, 'sent', to))
    await foreign.transaction((tx) => foreign.topic(name, definition).publish(tx, 'sent', 'b2'))
    // Tenants number their own orders, so two stores can use the same id.
    for (const one of await shards.all())
      await one.hf.transaction((tx) => one.topic.publish(tx, 'sent', `a-of-${one.name}`, { id: 'first' }))
    expect(await ask.run('b1')).toBe('b')
    await until(async () => handled.length >= 11 && (await worker.drain()))
    expect(handled.sort().join()).toBe(
      'credit a-of-a in a,credit a-of-b in a,credit a1 in a,credit b1 in b,credit b2 in b,debit a-of-a in a,debit a-of-b in b,debit a1 ' +
        'in a,debit b1 in a,debit b2 in b,debit x1 in a',
    )
    expect((await createAdmin(hf).deadLetters())?.items).toMatchObject([{ key: 'x1' }])
  })
})

it('lets stores publish to a shared queue under one source, without fencing each other', async () => {
  const queue = (await databases('sqlite'))[0]()
  const warnings: string[] = []
  const [a, b] = await databases('sqlite', {
    broker: () => databaseBroker(queue, { source: 'shop' }),
    log: { ...silentLog, warn: (text) => void warnings.push(text) },
  })
  const handled: string[] = []
  const shards = closed(
    createShards({ stores: { a: a(), b: b() }, ...byPrefix }, (hf) => {
      const topic = hf.topic('orders', { events: { placed: v.string() }, key: () => 'same' })
      return { topic, work: [topic.consumer('mail', { placed: (_, name) => void handled.push(name) })] }
    }),
  )
  await shards.worker().start()
  for (const { hf, topic, name } of await shards.all()) {
    await hf.transaction((tx) => topic.publish(tx, 'placed', name))
    await until(() => handled.includes(name))
  }
  expect(warnings.filter((text) => text.includes('newer epochs'))).toEqual([])
})

it('rejects a new key inside a transaction on SQLite, instead of waiting for that transaction', async () => {
  const [a] = await databases('sqlite')
  const shards = createShards({ stores: { a: a() }, ...byPrefix }, nothing)
  const { hf } = await shards.of('a1')
  await expect(hf.once({ scope: 'test', idempotencyKey: 'k' }, () => shards.of('a2'))).rejects.toThrow(
    'a transaction is already open',
  )
})

it('shows all stores in the metrics and the studio, even if one is down', async () => {
  const [a, b] = await databases('sqlite')
  const stores = { a: a(), b: b(), c: holdfast(DOWN) }
  const shards = closed(
    createShards({ stores, ...byPrefix }, (hf) => ({ job: hf.saga('job', async () => {}), work: [] })),
  )
  const { hf, job } = await shards.of('b')
  await job.start(hf, undefined, { id: 'job-1' })
  using metrics = createMetrics(shards, { log: silentLog, timeoutMs: 60_000 })
  expect(await metrics()).toContain('holdfast_store_up{store="b"} 1\nholdfast_store_up{store="c"} 0')
  expect(await metrics()).toContain('holdfast_work{store="b",name="job",state="queued"} 1')
  const studio = createStudio<Request>(shards, { authorize: () => 'ada' })
  const read = async (query: string) => (await studio(new Request(`http://localhost/?read=${query}`))).json()
  expect((await read('access')).stores).toEqual(['a', 'b', 'c'])
  expect((await read('work')).items).toEqual([])
  expect((await read('work&store=b')).items).toMatchObject([{ id: 'job-1' }])
})

let configs = 0
/** Runs a command with a new file, because a module is loaded once and each command closes its stores. */
function runConfigured(urls: Record<string, string>, args: (file: string) => string[], work = '') {
  const file = `.cache/shards-${process.pid}-${configs++}.config.mjs`
  mkdirSync('.cache', { recursive: true })
  writeFileSync(
    file,
    `import { holdfast } from 'holdfast'; import { createShards } from 'holdfast/shards'
    const stores = { ${Object.entries(urls).map(([name, url]) => `${name}: holdfast('${url}')`)} }
    export default createShards({ stores, storeOf: (key) => key, home: 'a' }, (hf, name) => ({ work: [${work}] })).worker()`,
  )
  return command([...args(file), '--config', file]).finally(() => rmSync(file))
}

it('doctor reports swapped and replaced stores, and records nothing', async () => {
  using folder = tempFolder()
  const run = (a: string, b: string, ...args: string[]) =>
    runConfigured({ a: `sqlite:${folder.file(a)}`, b: `sqlite:${folder.file(b)}` }, () => args)
  await run('a', 'b', 'migrate')
  expect((await run('b', 'a', 'doctor')).code).toBe(0)
  expect((await run('a', 'b', 'worker', '--drain')).code).toBe(0)
  expect((await run('a', 'b', 'doctor')).code).toBe(0)
  expect((await run('b', 'a', 'doctor')).out).toMatch(/PROBLEM.*recorded as "b".*problems in a, b\n$/s)
  expect((await run('a', 'empty', 'doctor')).out).toContain('tables are missing')
  await run('a', 'empty', 'migrate')
  expect((await run('a', 'empty', 'doctor')).out).toMatch(
    /PROBLEM.*the id of the store "b".*problems in b\n$/s,
  )
})

it('store remove supports --dry-run, and lets a new database take over the name', async () => {
  using folder = tempFolder()
  const run = (b: string, ...args: string[]) =>
    runConfigured({ a: `sqlite:${folder.file('a')}`, b: `sqlite:${folder.file(b)}` }, () => args)
  for (const args of [['migrate'], ['worker', '--drain']]) await run('b', ...args)
  await run('new', 'migrate')
  expect((await run('new', 'store', 'remove', 'b', '--dry-run')).out).toContain('would remove the store "b"')
  expect((await run('new', 'doctor')).out).toContain('holdfast store remove b')
  expect(await run('new', 'store', 'remove', 'b')).toMatchObject({ code: 0 })
  expect((await run('new', 'worker', '--drain')).code).toBe(0)
  expect((await run('new', 'doctor')).code).toBe(0)
})

it('store unseal lets a removed store join again', async () => {
  await using a = await freshHoldfast('postgres')
  await using b = await freshHoldfast('postgres')
  const run = (...args: string[]) => runConfigured({ a: a.url, b: b.url }, () => args)
  for (const args of [
    ['worker', '--drain'],
    ['store', 'remove', 'b'],
  ])
    expect((await run(...args)).code).toBe(0)
  expect((await run('worker', '--drain')).code).toBe(1)
  expect((await run('store', 'unseal', '--force', '--shard', 'b')).code).toBe(0)
  expect((await run('worker', '--drain')).code).toBe(0)
})

it('check-upgrade finds the sagas of the chosen store', async () => {
  using folder = tempFolder()
  const urls = { a: `sqlite:${folder.file('a')}`, b: `sqlite:${folder.file('b')}` }
  const hf = closed(holdfast(urls.b))
  await hf.migrate()
  const job = hf.saga('job', (s) => s.sleep('b', 3_600_000))
  await job.start(hf, undefined)
  await hf.worker([job]).drain()
  const check = (step: string) =>
    runConfigured(
      urls,
      (file) => ['sagas', 'check-upgrade', '--module', file, '--shard', 'b'],
      `hf.saga('job', (s) => s.sleep(${step}, 3_600_000))`,
    )
  expect((await check('name')).out).toContain('1 saga replayed, 0 would break')
  expect((await check('"renamed"')).out).toContain('1 saga replayed, 1 would break')
})

it('covers all stores in the commands, and names the one that is down', async () => {
  using folder = tempFolder()
  const urls = { a: `sqlite:${folder.file('a')}`, b: DOWN, c: `sqlite:${folder.file('c')}` }
  const run = (...args: string[]) => runConfigured(urls, () => args)
  for (const name of ['migrate', 'status', 'doctor']) {
    const { code, out } = await run(name)
    expect(out).toMatch(/store "a".*store "b".*store "c".*stores: 3, with problems in b\n$/s)
    expect(code).toBe(2)
  }
  expect((await run('status', '--json')).json().stores).toMatchObject({ a: { ok: true }, b: { ok: false } })
  expect((await run('sagas', 'list')).err).toContain('choose a store with --shard: a, b, c')
  expect((await run('sagas', 'list', '--shard', 'c')).code).toBe(0)
})

it("the Thrift server of any store uses the home store's locks", async () => {
  const [a, b] = await databases('sqlite')
  const stores = { a: a(), b: b() }
  closed(createShards({ stores, ...byPrefix }, nothing))
  const client = await clientOf(await serveThrift(stores.b, { port: 0, token: TOKEN }))
  await client.call(acquireLock, { name: 'report', ttlMs: 600_000, waitTimeoutMs: 60_000 })
  await using second = await createLocks(stores.b).tryAcquire('report')
  expect(second).toBeUndefined()
})

it('a renamed consumer still skips an id that decode has found before', async () => {
  const [a] = await databases('sqlite', { broker: () => memoryBroker() })
  const handled: number[] = []
  async function deploy(name: string, numbers: number[]): Promise<void> {
    const shards = createShards({ stores: { a: a() }, ...byPrefix }, (hf) => {
      const scans = hf.topic('scans', {
        events: { scanned: v.number() },
        key: () => 'a1',
        encode: ({ data }) => ({ value: String(data) }),
        decode: (record) => ({ type: 'scanned', data: record.json(), id: `scan ${record.json()}` }),
      })
      return { scans, work: [scans.consumer(name, { scanned: (_tx, n) => handled.push(n) })] }
    })
    const { hf, scans } = await closed(shards).of('a1')
    await shards.worker().start()
    for (const n of numbers) await hf.transaction((tx) => scans.publish(tx, 'scanned', n))
    await until(() => handled.at(-1) === numbers.at(-1))
    await shards.close()
  }
  await deploy('old', [1])
  await createAdmin(a()).run(
    { action: 'consumers.rename', filter: { name: 'old' }, to: 'new' },
    { actor: 'ann' },
  )
  await deploy('new', [1, 2])
  expect(handled).toEqual([1, 2])
})

it('a running request does not block its key in another schema', async () => {
  await using db = await freshHoldfast('postgres')
  const other = holdfast(db.url, { schema: 'other' })
  const request = () =>
    new Request('https://shop.test/', { method: 'POST', headers: { 'idempotency-key': 'k' } })
  const inner = idempotent(other, { scope: () => 'user 1' }, () => new Response('done'))
  const outer = idempotent(db.hf, { scope: () => 'user 1' }, () => inner(request()))
  await other.migrate()
  expect((await outer(request()).finally(() => other.close())).status).toBe(200)
})
