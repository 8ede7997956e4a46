/**
 * test/system/frozen imports a store with every kind of unfinished work. These tests cover the checks and the seal.
 * @module-tag slow
 */
import { createLocks } from 'holdfast/lock'
import { createReplica, defineCollection } from 'holdfast/replica'
import { createTwoPhase } from 'holdfast/two-phase'
import { expect, it, onTestFinished } from 'vitest'
import { until } from '#support/wait'
import { failpoints } from '../../../src/api/testing/index.ts'
import { emptyAddress, freshShop, record } from '../../api/messages/shop.ts'
import { holdfast } from '../../cli/run.ts'
import { prepareImport } from './importing.ts'

type Import = Awaited<ReturnType<typeof prepareImport>>

const rejection = (text: string) => ({ code: 64, err: expect.stringContaining(text) })

it.each<[string, string, (sides: Import) => Promise<unknown>]>([
  ['a target with work', 'in use', ({ target }) => target.mail.start(target.hf, 'ada')],
  ['a target with an idle worker', 'in use', ({ target }) => target.hf.worker([]).start()],
  [
    'a newer target',
    'the target has schema version 99',
    ({ target }) => target.query('update holdfast.holdfast_schema set version = 99'),
  ],
  [
    'a newer file',
    'the file has schema version 99',
    ({ file }) => file.query('update holdfast_schema set version = 99'),
  ],
  [
    'a column that the target lacks',
    'holdfast_fence.note',
    ({ file }) => file.query('alter table holdfast_fence add note text'),
  ],
  [
    'a text that PostgreSQL cannot store',
    'NUL',
    ({ file }) =>
      file.query("insert into holdfast_fence (resource, token, holder) values ('a', 1, 'b' || char(0))"),
  ],
])('store import rejects %s, and changes neither database', async (_, text, spoil) => {
  const sides = await prepareImport()
  const { file, target, run } = sides
  await target.hf.migrate()
  await spoil(sides)
  const before = await target.query('select * from holdfast.holdfast_schema')
  expect(await run()).toMatchObject(rejection(text))
  expect(await target.query('select * from holdfast.holdfast_schema')).toEqual(before)
  await file.mail.start(file.hf, 'the file is still open')
})

it('store import accepts a migrated but unused target, and preserves the order of jobs and the checksums of a replica', async () => {
  const { file, target, run, finish } = await prepareImport()
  for (const command of ['migrate', 'status', 'doctor', 'route'])
    await holdfast([command, '--store', target.url])
  const names = [...'zyxwvutsrq']
  await file.mail.startMany(
    file.hf,
    names.map((input) => ({ input })),
  )
  const collections = { cart: defineCollection<string>({ merge: 'last-writer-wins' }) }
  const replica = createReplica(file.hf, { id: 'berlin', members: ['berlin', 'paris'], collections })
  await file.hf.transaction((tx) => replica.put(tx, 'cart', 'ada', 'soup'))
  expect(await run()).toMatchObject({ code: 0, err: expect.stringContaining('copy holdfast_work (10 rows)') })
  const changes = (table: string) => `select cast(sum(digest) as text) as sum from ${table}`
  expect(await target.query(changes('holdfast.holdfast_replica_change'))).toEqual(
    await file.query(changes('holdfast_replica_change')),
  )
  expect(await finish()).toEqual(names)
})

it('store import fails while a two-phase commit is unfinished, and copies the decision log after recovery', async () => {
  const { file, target, run } = await prepareImport()
  const [bank, stock] = [await freshShop('postgres'), await freshShop('postgres')]
  const participants = { bank: bank.hf, stock: stock.hf }
  const before = createTwoPhase(file.hf, participants)
  const decided = failpoints.arm('two-phase.decided', 'pause')
  onTestFinished(() => decided.disarm())
  const transfer = before.transaction((tx) =>
    Promise.all([record(tx.bank, 'paid'), record(tx.stock, 'taken')]),
  )
  await decided.reached
  expect(await run()).toMatchObject(rejection('1 unfinished two-phase commit'))

  decided.resume()
  await transfer
  await before.recover()
  expect(await run()).toMatchObject({ code: 0 })
  const after = createTwoPhase(target.hf, participants)
  expect(await after.recover()).toMatchObject({ lost: [], pending: [] })
  expect(await after.decisions({ finished: true })).toMatchObject([{ decision: 'commit' }])
})

it('after store import, every write to the old SQLite file fails with an error that says where the store has moved', async () => {
  const { file, target, run } = await prepareImport()
  await file.query('create virtual table search using fts5(body)')
  await file.hf.transaction((tx) => record(tx, 'before'))
  const worker = file.hf.worker([file.mail])
  await worker.start()
  const url = new URL(target.url)
  url.password ||= 'sesame'
  expect((await run(url.href)).json().applicationTables).toEqual(['effect', 'search'])

  const move = `sealed for a move to PostgreSQL (postgres://${url.username}@${url.host}${url.pathname}`
  for (const write of [
    () => file.mail.start(file.hf, 'ada'),
    () => file.orders.publish(file.hf, 'placed', { id: 'a', n: 1 }),
    () => createLocks(file.hf).tryAcquire('invoice'),
    () => file.query("update effect set what = 'after'"),
    () => file.query('delete from effect'),
  ])
    await expect(write()).rejects.toThrow(move)
  await until(() => worker.health().lastError?.includes(move))
  for (const command of ['status', 'doctor'])
    expect(await holdfast([command, '--store', file.url])).toMatchObject({
      code: 1,
      out: expect.stringContaining('sealed for a move'),
    })
})

it('store unseal requires --force, and a later import rejects the old target, which is now out of date', async () => {
  const { file, run } = await prepareImport()
  await run()
  const unseal = ['store', 'unseal', '--store', file.url]
  const warning = 'must be unused, and must be discarded'
  expect(await holdfast(unseal)).toMatchObject(rejection(warning))
  expect(await holdfast([...unseal, '--force'])).toMatchObject({
    code: 0,
    out: expect.stringContaining(warning),
  })
  await file.mail.start(file.hf, 'ada')

  expect(await run()).toMatchObject(rejection('in use'))
  expect(await run(await emptyAddress('postgres'))).toMatchObject({ code: 0 })
  expect(await run()).toMatchObject(rejection('another target'))
})

it('store import copies the data only once if several commands run at the same time', async () => {
  const { target, run } = await prepareImport()
  await target.hf.migrate()
  const outcomes = await Promise.all([run(), run(), run((await freshShop('postgres')).url)])
  expect(outcomes.filter((outcome) => outcome.json().wasAlreadyImported === false)).toHaveLength(1)
})

it('store import commits nothing if the row counts of source and target differ', async () => {
  const { file, target, run } = await prepareImport()
  await file.mail.start(file.hf, 'ada')
  await target.hf.migrate()
  await target.query('create rule lose as on insert to holdfast.holdfast_work do instead nothing')
  expect(await run()).toMatchObject({
    code: 1,
    err: expect.stringMatching(/stays sealed.*1 row in the file, but 0 in the target/s),
  })
  await target.query('drop rule lose on holdfast.holdfast_work')
  expect((await run()).json()).toMatchObject({ tables: { holdfast_work: 1 } })
})

it('store import limits the rows and bytes of each batch, and skips no row whose key exceeds 2^53', async () => {
  const { file, run } = await prepareImport()
  const upTo = (last: number) =>
    `with recursive n(i) as (select 1 union all select i + 1 from n where i < ${last})`
  await file.query(
    `${upTo(5_000)} insert into holdfast_queue_pending select 7, ${2n ** 62n} + i, 0, i % 3 from n`,
  )
  await file.query(
    `${upTo(4)} insert into holdfast_fence (resource, token, holder) select i, i, hex(zeroblob(600000)) from n`,
  )
  const pages = failpoints.arm('store.import.copying', () => {})
  onTestFinished(() => pages.disarm())
  expect((await run()).json().tables).toMatchObject({ holdfast_queue_pending: 5_000, holdfast_fence: 4 })
  // Three batches of pending rows, four of large fences, and one each for the schema version and the seal.
  expect(pages.hits).toBe(3 + 4 + 2)
})
