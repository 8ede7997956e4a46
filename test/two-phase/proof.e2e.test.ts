/** Recovery finishes a decision only with proof, and reports what a database has lost. */
import { randomBytes } from 'node:crypto'
import { holdfast } from 'holdfast'
import { createTwoPhase } from 'holdfast/two-phase'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { keepState } from '#support/go-back'
import { freshPool } from '#support/postgres'
import { tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { failpoints } from '../../src/api/testing/index.ts'
import { holdfast as command } from '../cli/run.ts'
import { openShop } from './shop.ts'

afterEach(() => failpoints.reset())

const HOUR_MS = 3_600_000

async function setUp() {
  const [orders, payments] = [await freshPool({}, 'migrated'), await freshPool({}, 'migrated')]
  const urls = { orders: orders.url, payments: payments.url }
  const shop = openShop(urls)
  onTestFinished(async () => {
    await shop[Symbol.asyncDispose]()
    for (const database of [orders, payments]) await database.drop()
  })
  await shop.createTables()
  return {
    urls,
    shop,
    pools: { orders: orders.pool, payments: payments.pool },
    /** Leaves a commit decision and a prepared payment, like a process that dies between them. */
    async dieAfterDeciding(id: string, dying = shop) {
      failpoints.arm('two-phase.decided', 'throw', { times: 1 })
      await expect(dying.move(id)).rejects.toMatchObject({ code: 'FAILPOINT' })
    },
    async letTimePass(ms: number) {
      await orders.pool.query('update holdfast.holdfast_two_phase set begun_at_ms = begun_at_ms - $1', [ms])
      await payments.pool.query(
        'update holdfast.holdfast_two_phase_receipt set begun_at_ms = begun_at_ms - $1',
        [ms],
      )
    },
    receipts: async () =>
      (await payments.pool.query('select from holdfast.holdfast_two_phase_receipt')).rowCount,
  }
}

/** Runs recovery in a new process, which also prunes. */
async function recoverAt(urls: Parameters<typeof openShop>[0]) {
  await using shop = openShop(urls)
  return await shop.recover()
}

it('recovery keeps the commit decision and reports the problem if another role has prepared the branch', async () => {
  const { urls, shop, pools, dieAfterDeciding, letTimePass } = await setUp()
  const [former, next] = ['a', 'b'].map((name) => `shop_${name}_${randomBytes(4).toString('hex')}`) as [
    string,
    string,
  ]
  await pools.orders.query(`create role ${former} login; create role ${next} login`)
  for (const pool of Object.values(pools)) {
    await pool.query(`grant usage on schema holdfast to ${former}, ${next};
      grant all on all tables in schema holdfast, public to ${former}, ${next}`)
  }
  const as = (username: string) => {
    const withRole = (url: string) => Object.assign(new URL(url), { username }).href
    return { orders: withRole(urls.orders), payments: withRole(urls.payments) }
  }
  await using dying = openShop(as(former))
  await dieAfterDeciding('a', dying)

  const { pending } = await recoverAt(as(next))
  expect(pending).toMatchObject([{ participant: 'payments', decision: 'commit' }])
  expect(String(pending[0]?.error)).toContain(`the role "${former}" has prepared this branch`)
  await letTimePass(8 * 24 * HOUR_MS)
  await recoverAt(as(next))
  expect(await shop.twoPhase.decisions()).toHaveLength(1)
  expect(await recoverAt(as(former))).toMatchObject({ committed: 1, pending: [], lost: [] })
  expect(await shop.rows()).toEqual({ orders: ['a'], payments: ['a'] })
})

it("recovery keeps the commit decision if a participant's connection string points to the wrong database", async () => {
  const { urls, shop, dieAfterDeciding } = await setUp()
  await dieAfterDeciding('a')
  await using other = await freshPool()
  const hf = holdfast(other.url)
  await hf.migrate()
  await hf.close()

  const report = await recoverAt({ ...urls, payments: other.url })
  expect(report).toMatchObject({ pending: [{ participant: 'payments' }], lost: [] })
  expect(String(report.pending[0]?.error)).toContain('is not the database in which this branch was prepared')
  expect(await shop.recover()).toMatchObject({ committed: 1, pending: [] })
  expect(await shop.twoPhase.decisions()).toEqual([])
})

it('reports a branch as lost if it was rolled back manually after the commit decision, until "two-phase forget" is run', async () => {
  const { urls, shop, pools, dieAfterDeciding, letTimePass } = await setUp()
  await dieAfterDeciding('a')
  const { id, gid } = (await shop.twoPhase.prepared()).branches[0] ?? expect.unreachable()
  await pools.payments.query(`rollback prepared '${gid}'`)

  expect((await shop.recover()).lost).toEqual([{ id, lostIn: ['payments'] }])
  expect(await shop.rowOf(id, 'orders')).toBe('a')
  await letTimePass(2 * HOUR_MS)
  const env = { HOLDFAST_STORE: urls.orders }
  const run = (...words: string[]) => command(['two-phase', ...words, '--log-name', 'moved'], env)
  expect(await run('recover', `payments=${urls.payments}`)).toMatchObject({
    code: 1,
    out: expect.stringContaining(`LOST: ${id} in payments`),
  })
  expect((await command(['status'], env)).out).toContain('has lost its part of 1 two-phase transaction')
  expect(await run('forget', id, 'mistyped')).toMatchObject({ code: 1 })
  expect((await recoverAt(urls)).lost).toHaveLength(1)
  expect(await run('forget', id)).toMatchObject({ code: 0, out: 'decisions closed: 1\n' })
  expect((await recoverAt(urls)).lost).toEqual([])
  expect(await shop.twoPhase.decisions({ finished: true })).toEqual([])
})

it.each([
  ['payments', 'payments', 'orders'],
  ['orders', 'the decision log', 'payments'],
] as const)(
  'reports exactly the finished transactions that a restore of %s has lost',
  async (lost, lostIn, kept) => {
    const { urls, shop } = await setUp()
    const moveAndFinish = async (...ids: string[]) => {
      await using own = openShop(urls)
      for (const id of ids) await own.move(id)
    }
    await moveAndFinish('before')
    expect((await recoverAt(urls)).lost).toEqual([])
    const goBack = await keepState(urls[lost])
    await moveAndFinish('a', 'b')
    await goBack()
    await moveAndFinish('after')

    const report = await recoverAt(urls)
    expect(report.lost).toMatchObject([{ lostIn: [lostIn] }, { lostIn: [lostIn] }])
    expect(await Promise.all(report.lost.map(({ id }) => shop.rowOf(id, kept)))).toEqual(['a', 'b'])
    expect((await recoverAt(urls)).lost).toEqual(report.lost)
  },
)

it("recovery checks the participants' commit records again before pruning them, and keeps only the decisions of lost transactions", async () => {
  const { urls, shop, pools, letTimePass, receipts } = await setUp()
  for (const id of ['a', 'b', 'c']) await shop.move(id)
  await shop.recover()
  const ids = (await shop.twoPhase.decisions({ finished: true })).map(({ id }) => id)
  await letTimePass(HOUR_MS - 600_000)
  await recoverAt(urls)
  expect(await receipts()).toBe(3)

  // No server has changed, so only pruning can notice this.
  await pools.payments.query('delete from holdfast.holdfast_two_phase_receipt where id = $1', [ids[1]])
  await letTimePass(601_000)
  const { lost } = await recoverAt(urls)
  expect(lost).toEqual([{ id: ids[1], lostIn: ['payments'] }])
  expect([await receipts(), (await shop.twoPhase.decisions({ finished: true })).length]).toEqual([0, 1])
  expect((await recoverAt(urls)).lost).toEqual(lost)
})

it('recovery finds lost transactions even if there are too many to check in one batch', async () => {
  const { urls, shop, pools } = await setUp()
  await shop.move('a')
  await until(async () => (await shop.twoPhase.decisions()).length === 0)
  const many = 'generate_series(1, 4500) as n'
  await pools.orders.query(`insert into holdfast.holdfast_two_phase
    select 't' || n, log, decision, participants, decided_by, begun_at_ms - n / 7, decided_at_ms, finished_at_ms
    from holdfast.holdfast_two_phase, ${many} where n <> 4400`)
  await pools.payments.query(`insert into holdfast.holdfast_two_phase_receipt
    select log, participant, begun_at_ms - n / 7, 't' || n from holdfast.holdfast_two_phase_receipt, ${many} where n <> 4499`)
  expect((await recoverAt(urls)).lost).toEqual([
    { id: 't4499', lostIn: ['payments'] },
    { id: 't4400', lostIn: ['the decision log'] },
  ])
})

it('says that nothing was applied if the reply to PREPARE is lost, and releases the branch', async () => {
  const { urls, shop } = await setUp()
  const url = new URL(urls.payments)
  await using proxy = await tcpProxy({
    target: { host: url.hostname, port: Number(url.port) },
    onChunk: (chunk, direction) =>
      direction === 'down' && chunk.includes('PREPARE TRANSACTION') ? 'cut' : undefined,
  })
  url.port = String(proxy.port)
  await using far = openShop({ ...urls, payments: url.href })
  await expect(far.move('a')).rejects.toMatchObject({ code: 'STORE_UNAVAILABLE', outcome: 'not-applied' })
  expect((await shop.twoPhase.prepared()).branches).toEqual([])
  expect(await shop.rows()).toEqual({ orders: [], payments: [] })
})

it('names the remedy for a participant without tables, and for NOTIFY in a branch', async () => {
  const { shop } = await setUp()
  await using empty = await freshPool()
  const bare = holdfast(empty.url)
  await expect(createTwoPhase(shop.orders, { bare }).check()).rejects.toThrow(/"bare".*holdfast migrate/)
  await bare.close()
  await expect(shop.twoPhase.transaction((tx) => tx.payments.execute('notify shop'))).rejects.toThrow(
    'a branch of a two-phase commit cannot use NOTIFY',
  )
})

it('recovery reports a lost branch even if it was still prepared when other transactions of its age were pruned', async () => {
  const { urls, shop, pools, dieAfterDeciding, letTimePass } = await setUp()
  await shop.move('earlier')
  await shop.recover()
  await dieAfterDeciding('a')
  await letTimePass(2 * HOUR_MS)
  failpoints.arm('two-phase.recover.ending', 'throw', { times: 1 })
  await recoverAt(urls)
  const { id, gid } = (await shop.twoPhase.prepared()).branches[0] ?? expect.unreachable()
  await pools.payments.query(`rollback prepared '${gid}'`)
  expect((await recoverAt(urls)).lost).toEqual([{ id, lostIn: ['payments'] }])
})

it('recovery prunes no decision while a participant is unreachable, so it can later detect a commit that the participant has lost', async () => {
  const { urls, shop, pools, letTimePass } = await setUp()
  await shop.move('a')
  await shop.recover()
  await letTimePass(2 * HOUR_MS)
  const down = Object.assign(new URL(urls.payments), { port: '1' }).href
  expect((await recoverAt({ ...urls, payments: down })).unreachable).toEqual(['payments'])
  await pools.payments.query('delete from holdfast.holdfast_two_phase_receipt')
  expect((await recoverAt(urls)).lost).toMatchObject([{ lostIn: ['payments'] }])
})
