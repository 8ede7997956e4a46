/**
 * Tests what operators ask during an incident: is the backlog shrinking, how long has this job run, and where
 * is that order?
 */

import { createAdmin } from 'holdfast/admin'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { storeKinds } from '#support/stores'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { until } from '#support/wait'
import { MINUTE_MS } from '../../src/admin/backlog.ts'
import { HistoryWriter } from '../../src/admin/history.ts'
import { INTERNALS } from '../../src/api/internals.ts'
import { deferred } from '../../src/core/time/deferred.ts'
import { silentLog, sql } from '../../src/index.ts'
import { freshShop, openShop } from '../api/messages/shop.ts'
import { holdfast as cli } from '../cli/run.ts'

type Shop = Awaited<ReturnType<typeof freshShop>>

const PATIENT = { statementTimeoutMs: 60_000 }
const items = (length: number) => Array.from({ length }, (_, i) => ({ input: `order ${i}` }))

/**
 * Records the history, as a worker does every minute. Shifts earlier rows into the past, so that tests need
 * not wait.
 */
async function closeMinute({ hf }: Pick<Shop, 'hf'>): Promise<void> {
  const { store } = hf[INTERNALS]
  for (const shiftMs of [-1e9, 1e9 - MINUTE_MS])
    await store.execute(sql`update ${store.table('history')} set at_ms = at_ms + ${shiftMs}`)
  await new HistoryWriter(store, () => [
    { part: {}, scope: 'work/other', handled: 1, retried: 0, failed: 0 },
  ]).closeMinute(new AbortController().signal)
}

describe.each(storeKinds)('the admin API during an incident, on %s', (kind) => {
  it('counts a backlog that exceeds the list limit, and reports its trend', async () => {
    const shop = await freshShop(kind)
    const { hf, orders, url } = shop
    const { store } = hf[INTERNALS]
    const mail = hf.job('mail', (_: string) => {})
    await hf.worker([mail, orders.consumer('kitchen', { placed() {} })]).drain()
    const admin = createAdmin(hf, PATIENT)
    const backlogs = async () => (await admin.kinds())?.map(({ backlog }) => backlog)
    expect(await backlogs()).toEqual([null, null])

    await mail.start(hf, 'not due', { delayMs: 3_600_000 })
    await closeMinute(shop)
    await mail.startMany(hf, items(10_500))
    await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }))
    await hf.worker([]).drain()
    await closeMinute(shop)
    const [kitchen, growing] = (await backlogs()) ?? []
    expect(kitchen).toMatchObject({ count: { value: 1 } })
    expect(growing).toMatchObject({ count: { value: 10_500, isCapped: false }, clearedInMs: null })
    expect(growing?.changePerMinute).toBeGreaterThan(0)

    await store.execute(sql`delete from ${store.table('work')} where input like '"order 1%'`)
    await closeMinute(shop)
    const shrinking = (await backlogs())?.[1]
    expect(shrinking?.count.value).toBe(8_889)
    // If a new minute began during the test, the two counts are two minutes apart, which halves the rate.
    expect([-1_611, -805.5]).toContain(shrinking?.changePerMinute)
    expect(shrinking?.clearedInMs).toBeCloseTo((-8_889 / Number(shrinking?.changePerMinute)) * MINUTE_MS, -1)
    const { minutes = [] } = (await admin.history({ id: 'work/mail' })) ?? {}
    expect(minutes.flatMap(({ backlog }) => backlog ?? [])).toEqual([0, 10_500, 8_889])
    expect((await cli(['status', '--store', url])).out).toMatch(/job mail .*8889, gone in \d+ min/)
  })

  it('records the backlog size once per minute, even if several processes write the history', async () => {
    const shop = await freshShop(kind)
    const mail = shop.hf.job('mail', (_: string) => {})
    await shop.hf.worker([mail]).drain()
    const close = () => {
      const { store } = openShop(shop.url).hf[INTERNALS]
      return new HistoryWriter(store, () => []).closeMinute(new AbortController().signal)
    }
    await mail.startMany(shop.hf, items(3))
    await Promise.all([close(), close()])
    await mail.startMany(shop.hf, items(3))
    await close()
    const { minutes = [] } = (await createAdmin(shop.hf).history({ id: 'work/mail' })) ?? {}
    expect(minutes.find(({ backlog }) => backlog !== null)?.backlog).toBe(3)
  })

  it("shows the duration of a running job's current attempt instead of the job's age", async () => {
    const { hf, url } = await freshShop(kind)
    const { store } = hf[INTERNALS]
    const [begun, mayEnd] = [deferred<void>(), deferred<void>()]
    onTestFinished(() => mayEnd.resolve())
    const job = hf.job('export', () => {
      begun.resolve()
      return mayEnd.promise
    })
    await job.start(hf)
    await hf.worker([job]).start()
    await begun.promise
    await store.execute(
      sql`update ${store.table('work')} set started_at_ms = started_at_ms - 86400000, claimed_at_ms = claimed_at_ms - 600000`,
    )
    const [listed] = (await createAdmin(hf).work({ filter: { state: 'running' } }))?.items ?? []
    expect(Math.floor(Number(listed?.durationMs) / 600_000)).toBe(1)
    expect((await cli(['jobs', 'list', '--store', url])).out).toMatch(/1 attempt, running for 1\d min/)
  })

  it('lists failed jobs first in a search, and finds the remaining matches on later pages', async () => {
    const { hf, url } = await freshShop(kind)
    const { store } = hf[INTERNALS]
    const mail = hf.job('mail', (_: string) => Promise.reject(new Error('no')), { retry: { maxAttempts: 1 } })
    await mail.start(hf, 'to ada, failed', { id: 'failed' })
    await hf.worker([mail]).drain()
    await mail.start(hf, 'to ada, old', { id: 'old' })
    await store.execute(sql`update ${store.table('work')} set started_at_ms = started_at_ms - 60000`)
    await mail.startMany(hf, items(10_100))
    await store.execute(
      sql`update ${store.table('work')} set phase = 'completed', ended_at_ms = started_at_ms where id <> 'failed'`,
    )
    await mail.start(hf, 'to ada, new', { id: 'new' })

    for (const admin of [
      createAdmin(hf, PATIENT),
      createAdmin(hf, { ...PATIENT, redact: (value) => value }),
    ]) {
      expect((await admin.find('to ada')).work.map(({ id }) => id)).toEqual(['failed', 'new'])
      const [found, totals] = [[] as string[], [] as unknown[]]
      for (let after: string | null | undefined; after !== null;) {
        const page = await admin.work({ filter: { search: 'to ada' }, limit: 1, ...(after && { after }) })
        found.push(...(page?.items.map(({ id }) => id) ?? []))
        totals.push(page?.total)
        after = page?.next ?? null
      }
      expect(found).toEqual(['failed', 'new', 'old'])
      expect([totals[0], totals.at(-1)]).toEqual([
        { value: 2, isCapped: true },
        { value: 3, isCapped: false },
      ])
    }
    const { out } = await cli(['jobs', 'list', '--search', 'TO ADA', '--store', url])
    expect(out).toMatch(/^1 queued, 1 completed, 1 failed/)
    expect(out.match(/^\w+(?= {2}mail)/gm)).toEqual(['failed', 'new', 'old'])
  })

  it('hides unused features if the application only has jobs', async () => {
    const { hf, url, orders } = await freshShop(kind)
    const run = async (...argv: string[]) => (await cli([...argv, '--store', url])).out
    const mail = hf.job(
      'mail',
      (_: string, { attempt }) => (attempt === 1 ? Promise.reject(new Error('busy')) : undefined),
      { key: (to) => to, retry: { initialDelayMs: 1 } },
    )
    const started = await mail.startMany(hf, [{ input: 'ada' }, { input: 'bob' }, { input: 'bob' }])
    const worker = hf.worker([mail])
    await worker.start()
    await until(async () =>
      (await Promise.all(started.map((job) => job.state()))).every((state) => state === 'completed'),
    )
    await worker.stop()

    const admin = createAdmin(hf)
    expect(await admin.overview()).toMatchObject({ usesMessages: false, usesLocks: false, usesSagas: false })
    const status = await run('status')
    expect(status).toContain('3 done, 3 retried')
    expect(status).not.toMatch(/failed|outbox|saga|message|consumer/)
    expect(await run('jobs', 'list', '--key', 'ada')).toMatch(/^1 completed\n/)
    expect(await run('workers', 'pause', 'mail')).toBe('paused the job "mail"\n')

    await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }))
    expect(await admin.overview()).toMatchObject({ usesMessages: true })
  })
})

it('reads the overview on one connection, with at most 60 statements, whatever the number of schedules', async () => {
  const { url, drop } = await freshDatabase('migrated')
  const pool = new pg.Pool({ connectionString: url })
  const hf = holdfast(pool, { log: silentLog })
  onTestFinished(() =>
    hf
      .close()
      .then(() => pool.end())
      .then(drop),
  )
  /** The connection of each statement. Ignores `pg_notify`, which an earlier start may send at any time. */
  const senders: object[] = []
  pool.on('connect', (client) => {
    const query = client.query.bind(client) as (...given: unknown[]) => never
    client.query = (...given: unknown[]) => {
      if (!String(Object(given[0]).text ?? given[0]).includes('pg_notify')) senders.push(client)
      return query(...given)
    }
  })
  async function measure(): Promise<number> {
    senders.length = 0
    await createAdmin(hf, PATIENT).overview()
    expect(new Set(senders).size).toBe(1)
    return senders.length
  }
  const kindsOf = (from: number, length: number) =>
    Array.from({ length }, (_, i) => ({
      cron: hf.cron(`report ${from + i}`, DISTANT_CRON, () => {}),
      job: hf.job(`job ${from + i}`, (_: string) => Promise.reject(new Error('no')), {
        retry: { maxAttempts: 1 },
      }),
    }))
  async function add(kinds: ReturnType<typeof kindsOf>): Promise<void> {
    for (const { job } of kinds) {
      await job.schedule(hf, 'input', { id: 'yearly', cron: DISTANT_CRON })
      await job.start(hf, 'fails')
    }
    await hf.worker(kinds.flatMap(({ cron, job }) => [cron, job])).drain()
    await kinds[0]?.job.startMany(hf, items(1_500))
  }
  await add(kindsOf(0, 1))
  const few = await measure()
  await add(kindsOf(1, 20))
  expect(await measure()).toBe(few)
  expect(few).toBeLessThanOrEqual(60)
})
