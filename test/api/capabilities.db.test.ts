/** Smoke-tests each capability through `hf`. Each capability's own tests cover its failure cases. */
import { holdfast, type OwnTransaction, sql } from 'holdfast'
import { checkUpgrade, createAdmin, createStudio } from 'holdfast/admin'
import { toEtag } from 'holdfast/http'
import { createIdGenerator, feistel, memoryCounter } from 'holdfast/id'
import {
  createLocks,
  defineLeader,
  fence,
  lockRows,
  mergeVersioned,
  readVersioned,
  updateVersioned,
} from 'holdfast/lock'
import { createMetrics } from 'holdfast/prometheus'
import { createReplica, defineCollection } from 'holdfast/replica'
import { createTwoPhase } from 'holdfast/two-phase'
import { beforeAll, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { LONG_WAIT_MS } from '#support/time/limits'

let main: FreshHoldfast
let other: FreshHoldfast
let file: FreshHoldfast
beforeAll(async () => {
  ;[main, other, file] = await Promise.all([
    freshHoldfast('postgres'),
    freshHoldfast('postgres'),
    freshHoldfast('sqlite'),
  ])
  return async () => {
    for (const db of [main, other, file]) await db[Symbol.asyncDispose]()
  }
})

describe('holdfast(url)', () => {
  it.each([[undefined], [''], ['mysql://me:secret@host/db'], [{ query() {} }]])(
    'rejects %j without quoting it in the error',
    (url) => {
      expect(() => holdfast(url as never)).toThrow(
        expect.objectContaining({ code: 'CONFIG_INVALID', message: expect.not.stringContaining('secret') }),
      )
    },
  )

  it('can be closed twice', async () => {
    const hf = holdfast(main.url)
    await hf.transaction((tx) => tx.query('select 1'))
    await hf.close()
    await hf.close()
  })
})

describe('locks', () => {
  it("rejects a former holder's write", async () => {
    const { hf } = main
    const locks = createLocks(hf)
    const first = await locks.acquire('invoice')
    await first.release()
    await locks.withLock('invoice', (second) => hf.transaction((tx) => fence(hf, tx, second)))
    await expect(hf.transaction((tx) => fence(hf, tx, first))).rejects.toMatchObject({ code: 'STALE_FENCE' })
  })

  it('does not commit a transaction that has caught the error of a stale fence', async () => {
    const { hf } = main
    const lock = (resource: string, token: bigint) => ({ resource, token, holder: 'h' })
    await hf.transaction((tx) => fence(hf, tx, lock('taken', 2n)))
    const caught = hf.transaction(async (tx) => {
      await fence(hf, tx, lock('written', 2n))
      await fence(hf, tx, lock('taken', 1n)).catch(() => {})
    })
    await expect(caught).rejects.toThrow()
    // This token would be stale if the transaction had committed.
    await hf.transaction((tx) => fence(hf, tx, lock('written', 1n)))
  })

  it('rejects the transaction of another database', async () => {
    const lock = { resource: 'r', token: 1n, holder: 'h' }
    await expect(other.hf.transaction((tx) => fence(main.hf, tx, lock))).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
    })
  })

  it('runs a leader in one of two workers, and then in the other', async () => {
    const leading: string[] = []
    const workers = ['a', 'b'].map((name) => {
      const leader = defineLeader(main.hf, 'importer', async ({ signal }) => {
        leading.push(name)
        await new Promise((resolve) => signal.addEventListener('abort', resolve))
      })
      return main.hf.worker([leader])
    })
    for (const worker of workers) await worker.start()
    await expect.poll(() => leading).toEqual(['a'])
    await workers[0]?.stop()
    await expect.poll(() => leading).toEqual(['a', 'b'])
    await workers[1]?.stop()
  })
})

describe('rows', () => {
  beforeAll(async () => {
    await main.query('create domain settings as jsonb')
    await main.query(
      `create table event (id int primary key, tags jsonb, extra settings, seats int[], name text, likes int default 0, version bigint default 1)`,
    )
    await main.query(`insert into event (id, tags) select n, '["jazz"]' from generate_series(1, 9) as n`)
  })
  const save = (id: number, changes: Record<string, object>) =>
    main.hf.transaction((tx) => updateVersioned(main.hf, tx, 'event', { id }, 1, changes))

  it.each([
    [1, 'tags', [], '[]'],
    [2, 'tags', ['a', { b: 1 }], '["a", {"b": 1}]'],
    [3, 'extra', [], '[]'],
    [4, 'extra', { dark: true }, '{"dark": true}'],
    [5, 'seats', [1, 2], '{1,2}'],
  ])('a versioned update of row %i sets the column %s to %j', async (id, column, value, stored) => {
    expect(toEtag(await save(id, { [column]: value }))).toBe(toEtag(2))
    expect(
      await main.query(sql`select ${sql.ident(column)}::text as stored from event where id = ${id}`),
    ).toEqual([{ stored }])
  })

  it.each([[{ name: [] }], [{ name: { a: 1 } }], [{ seats: { a: 1 } }]])(
    "a versioned update rejects %j, which does not fit the column's type",
    async (changes) => {
      await expect(save(6, changes)).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
    },
  )

  it('stores an array as JSON on SQLite', async () => {
    await file.query('create table event (id integer primary key, tags text, version integer default 1)')
    await file.query('insert into event (id) values (1)')
    await file.hf.transaction((tx) => updateVersioned(file.hf, tx, 'event', { id: 1 }, 1n, { tags: [] }))
    expect(await file.query('select tags from event')).toEqual([{ tags: '[]' }])
  })

  const LIKES = { schema: z.object({ likes: z.number() }) }

  it('loses no update if updateVersioned uses the row and version that mergeVersioned returned', async () => {
    const { hf, query } = main
    await query('create table dish (id integer primary key, likes integer, version integer default 1)')
    await query('insert into dish (id, likes) values (1, 0)')
    const like = ({ likes }: { likes: number }) => ({ likes: likes + 1 })
    const { row, version } = await mergeVersioned(hf, 'dish', { id: 1 }, like, LIKES)
    await hf.transaction((tx) => updateVersioned(hf, tx, 'dish', { id: 1 }, version, like(row)))
    expect(await query('select likes from dish')).toEqual([{ likes: 2 }])
    const moved = await mergeVersioned(hf, 'dish', { id: 1 }, () => ({ id: 2 }))
    expect(moved).toMatchObject({ row: { id: 2 }, version: '4' })
  })

  it('loses no increment with row locks or with merges', async () => {
    const { hf } = main
    const locked = () =>
      hf.transaction(async (tx) => {
        const [row] = await lockRows(hf, tx, 'event', { id: 7 }, LIKES)
        await tx.execute(sql`update event set likes = ${(row?.likes ?? 0) + 1} where id = 7`)
      })
    const merged = () => mergeVersioned(hf, 'event', { id: 8 }, ({ likes }) => ({ likes: likes + 1 }), LIKES)
    await Promise.all([1, 2, 3, 4].flatMap(() => [locked(), merged()]))
    for (const id of [7, 8]) expect((await readVersioned(hf, 'event', { id }))?.row.likes).toBe(4)
  })
})

it('generates distinct ids across generators that use a database counter, a leased instance number or a memory counter', async () => {
  const permutation = feistel({ key: 7n })
  const generators = [
    createIdGenerator(main.hf, { permutation }),
    createIdGenerator(main.hf, { permutation }),
    createIdGenerator(main.hf, { permutation, instance: { leased: { count: 4 } } }),
    createIdGenerator(memoryCounter(), { permutation, instance: 9 }),
  ]
  expect(new Set(await Promise.all(generators.map((ids) => ids.next()))).size).toBe(4)
  for (const ids of generators) await ids.close()
  expect(() => createIdGenerator(memoryCounter())).toThrow('needs its own instance number')
})

it('commits in all selected databases or in none', async () => {
  const dbs = [file, main, other]
  for (const db of dbs) await db.query('create table entry (what text)')
  const all = createTwoPhase(file.hf, { log: file.hf, shop: main.hf, bank: other.hf })
  const add = (tx: OwnTransaction) => tx.execute(`insert into entry values ('x')`)
  const failing = all.transaction(async (tx) => {
    await Promise.all([add(tx.log), add(tx.shop), add(tx.bank)])
    throw new Error('no')
  })
  await expect(failing).rejects.toThrow('no')
  await all.transaction((tx) => Promise.all([add(tx.log), add(tx.bank)]), { only: ['log', 'bank'] })
  expect(await Promise.all(dbs.map(async (db) => (await db.query('select what from entry')).length))).toEqual(
    [1, 0, 1],
  )
  const worker = file.hf.worker([all.recovery])
  await worker.start()
  await worker.stop()
})

it('runs and compensates a step of a saga in several databases', async () => {
  for (const db of [main, other]) await db.query('create table moved (what text)')
  const all = createTwoPhase(main.hf, { shop: main.hf, bank: other.hf }, { name: 'steps' })
  const add = (tx: Record<'shop' | 'bank', OwnTransaction>, what: string) =>
    Promise.all([tx.shop, tx.bank].map((one) => one.execute(sql`insert into moved values (${what})`)))
  const move = main.hf.saga('move', async (s) => {
    await s.twoPhase('move', all, (tx) => add(tx, 'do').then(() => 7n), {
      compensate: (tx, { result }) => add(tx, `reverse ${result}`),
    })
    throw new Error('no')
  })
  const handle = await move.start(main.hf, undefined)
  await main.hf.worker([move]).drain()
  expect(await handle.state()).toBe('failed')
  for (const db of [main, other])
    expect(await db.query('select what from moved order by what')).toEqual([
      { what: 'do' },
      { what: 'reverse 7' },
    ])
})

it('replicates a record from one database to another', async () => {
  const options = {
    members: ['a', 'b'],
    collections: { cart: defineCollection<string[]>({ merge: 'multi-value' }) },
  }
  const [a, b] = [
    createReplica(main.hf, { id: 'a', ...options }),
    createReplica(file.hf, { id: 'b', ...options }),
  ]
  const replication = b.replication({ peers: { a: { ask: (request) => a.answer(request) } } })
  const worker = file.hf.worker([replication])
  await main.hf.transaction((tx) => a.put(tx, 'cart', 'ada', ['soup']))
  await worker.start()
  await replication.pull('a')
  await worker.stop()
  expect((await b.get('cart', 'ada')).value).toEqual(['soup'])
})

it('shows a waiting saga to operators', async () => {
  const { hf } = other
  const waiting = hf.saga('waiting', (s) => s.sleep('nap', 60_000))
  await hf.transaction((tx) => waiting.start(tx, undefined, { id: 'w-1' }))
  expect((await createAdmin(hf).work())?.items).toMatchObject([{ id: 'w-1' }])
  expect(await checkUpgrade(hf, [waiting])).toEqual({ checked: 1, problems: [] })
  expect((await createAdmin(hf).deadLetters())?.items).toEqual([])
  using metrics = createMetrics(hf, { timeoutMs: LONG_WAIT_MS })
  expect(await metrics()).toMatch(/^holdfast_work\{name="waiting",.* 1$/m)
  const studio = createStudio<Request>(hf, { authorize: () => 'ada' })
  const response = await studio(new Request('http://localhost/?read=access'))
  expect(await response.json()).toMatchObject({ actor: 'ada' })
})
