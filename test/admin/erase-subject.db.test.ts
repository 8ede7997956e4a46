/** A marketplace limits its mails by seller, and erases them by customer. */
import { type Holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance, memoryBroker } from 'holdfast/testing'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { mayBeOfSagas } from '../../src/admin/actions/erase-saga-copies.ts'
import { INTERNALS } from '../../src/api/internals.ts'
import { hasSubject } from '../../src/messaging/subject-header.ts'
import { sql } from '../../src/store/sql/sql.ts'
import { holdfast } from '../cli/run.ts'

const ANN = { actor: 'ann' }
const Mail = v.object({ seller: v.string(), customer: v.optional(v.string()) })
type Mail = v.InferOutput<typeof Mail>
const options = {
  retentionMs: false as const,
  key: ({ seller }: Mail) => seller,
  subject: ({ customer }: Mail) => customer && `customer/${customer}`,
}
const ZOE = { seller: '42', customer: 'zoë "z"' }
const OTHERS = [{ seller: '42', customer: 'bob' }, { seller: '42' }]
const subject = options.subject(ZOE) as string
const erase = (hf: Holdfast<OwnTransaction>, filter: object) =>
  createAdmin(hf).run({ action: 'data.erase', filter }, ANN)

describe.each(inThisRun(storeKinds))('erasing on %s', (kind) => {
  it("finds a subject's jobs, sagas, children, schedules, runs and events, whatever their key", async () => {
    await using db = await freshHoldfast(kind)
    const { hf } = db
    const mail = hf.job('mail', (one: Mail) => one, options)
    const index = hf.job('index', (one: Mail) => one, { ...options, debounce: { periodMs: 1 } })
    const label = hf.job('label', (one: Mail) => one)
    const checkout = hf.saga('checkout', (s, one: Mail) => s.child('label', label, one), options)
    const orders = hf.topic('orders', { events: { placed: Mail }, ...options })
    for (const [i, one] of [...OTHERS, ZOE].entries()) {
      for (const work of [mail, index, checkout]) await work.start(hf, one)
      await mail.schedule(hf, one, { id: `digest-${i}`, cron: '0 0 * * *' })
      await orders.publish(hf, 'placed', one, { headers: { note: '"holdfast-subject":"' } })
    }
    await advance(
      hf.worker([mail, index, label, checkout, orders.consumer('log', { placed() {} })]),
      86_400_000,
    )
    const stored = async (text: string) => {
      const columns = { work: 'input', work_schedule: 'input', queue_message: 'payload' }
      const prefix = kind === 'postgres' ? 'holdfast.holdfast_' : 'holdfast_'
      const counts = Object.entries(columns).map(([table, column]) =>
        db.query(`select 1 from ${prefix}${table} where ${column} like '%${text}%'`),
      )
      return (await Promise.all(counts)).map(({ length }) => length)
    }
    expect(await stored('zoë')).toEqual([5, 1, 1])

    expect((await holdfast(['erase', '--subject', subject, '--store', db.url])).code).toBe(0)
    expect([await stored('zoë'), await stored('bob')]).toEqual([
      [0, 0, 0],
      [4, 1, 1],
    ])
  })

  it("lists a subject's unfinished work, delayed events and dead letters, also behind a broker", async () => {
    await using db = await freshHoldfast(kind, { log: silentLog, broker: () => memoryBroker() })
    const { hf } = db
    const orders = hf.topic('orders', { events: { placed: Mail }, ...options })
    const placed = () => Promise.reject(new Error('a bug'))
    await hf.worker([orders.consumer('mail', { placed }, { retry: { maxAttempts: 1 } })]).start()
    await orders.publish(hf, 'placed', ZOE, { id: 'dead' })
    await orders.publish(hf, 'placed', ZOE, { id: 'later', delayMs: 3_600_000 })
    await hf.job('mail', (_: Mail) => {}, options).start(hf, ZOE, { id: 'open' })
    await until(async () => (await createAdmin(hf).deadLetters())?.items.length === 1)
    const { details } = await erase(hf, { subject }).catch((error) => error)
    expect(details.kept.map(({ id }: { id: string }) => id).sort()).toEqual([
      'message dead of orders',
      'message later of orders',
      'work open',
    ])
  })

  it.each(['queue_message', 'outbox_later', 'dead_letter'])(
    'finds a subject and a saga in %s by their indexes',
    async (table) => {
      await using db = await freshHoldfast(kind)
      const { store } = db.hf[INTERNALS]
      const explain = sql.raw(kind === 'postgres' ? 'explain' : 'explain query plan')
      const searches = { subject: hasSubject(store, subject), saga: mayBeOfSagas(store, ['a', 'b']) }
      for (const [index, where] of Object.entries(searches)) {
        const plan = await store.transaction(async (tx) => {
          if (kind === 'postgres') await tx.execute(sql`set local enable_seqscan = off`)
          return tx.query(sql`${explain} select payload from ${store.table(table)} where ${where}`)
        })
        expect(JSON.stringify(plan)).toMatch(new RegExp(`holdfast_${table}_${index}.*(<expr>=|Index Cond)`))
      }
    },
  )

  it('finds the messages and step results of a saga in another database, whatever its id', async () => {
    await using db = await freshHoldfast(kind)
    const { store } = db.hf[INTERNALS]
    const ids = ['order 4', 'order4', 'a~1', 'a~2', '~', 'zoë "z" \\ 50%', '🙂'.repeat(199), 'x'.repeat(250)]
    const kept = ['order 46', 'a', 'x'.repeat(251)]
    for (const [n, id] of [...ids, ...kept].entries()) {
      const headers = JSON.stringify({ source: 'holdfast-saga', 'holdfast-saga': `${id}~1x` }, null, n % 2)
      await db.query(sql`
        insert into ${store.table('queue_message')}
          (topic, partition_no, log_offset, message_id, payload, headers, published_at_ms, appended_at_ms)
        values ('payments', 0, ${n}, ${id}, '{}', ${headers}, 1, 1)`)
      await db.query(sql`
        insert into ${store.table('idempotency_record')} (scope, id, phase, epoch, result, recorded_at_ms)
        values (${`participant/${n % 3}`}, ${`${id}~1x`}, ${id}, 1, '1', 1)`)
    }
    for (const workId of ids) await erase(db.hf, { workId })
    const left = await db.query<{ id: string }>(sql`
      select message_id as id from ${store.table('queue_message')}
      union all
      select phase from ${store.table('idempotency_record')} where result = '1'`)
    expect(left.map(({ id }) => id).sort()).toEqual([...kept, ...kept].sort())
  })

  it('limits a key to the kinds that are named', async () => {
    await using db = await freshHoldfast(kind)
    const { hf } = db
    const kinds = ['payout', 'digest', 'label'].map((name) =>
      hf.job(name, (_: string) => {}, { key: String }),
    )
    for (const job of kinds) {
      await job.start(hf, '42', { id: job.name })
      await job.schedule(hf, '42', { id: 'daily', cron: '0 0 1 1 *' })
    }
    await hf.job('report', () => {}).schedule(hf, undefined, { id: '42', cron: '0 0 1 1 *' })
    await hf.worker(kinds).drain()
    expect((await erase(hf, { workKey: '42', name: 'label' })).ids).toEqual([
      'schedule label/daily',
      'work label',
    ])
    const names = ['--name', 'digest', '--name', 'unknown']
    const { ids } = (
      await holdfast(['erase', '--work-key', '42', ...names, '--json', '--store', db.url])
    ).json()
    expect(ids).toEqual(['schedule digest/daily', 'work digest'])
    await expect(erase(hf, { onceScope: '42', name: 'payout' })).rejects.toThrow('name needs workKey')
  })

  it('stores the same headers as Python', async () => {
    await using db = await freshHoldfast(kind)
    const orders = db.hf.topic('orders', { events: { placed: Mail }, ...options })
    await orders.publish(db.hf, 'placed', { seller: '42', customer: 'zoë' })
    expect(await db.query(sql`select headers from ${db.hf[INTERNALS].store.table('outbox')}`)).toEqual([
      { headers: '{"holdfast-retention":"31557600000000,","holdfast-subject":"hRFwkmTrjgR7gU_gDClH84"}' },
    ])
  })

  it('rejects a start and an event whose subject is not a text', async () => {
    await using db = await freshHoldfast(kind)
    const numbered = { subject: () => 42 as never }
    const orders = db.hf.topic('orders', { events: { placed: v.string() }, key: String, ...numbered })
    await expect(db.hf.job('mail', () => {}, numbered).start(db.hf)).rejects.toThrow('the result of subject')
    await expect(orders.publish(db.hf, 'placed', 'a')).rejects.toThrow('the result of subject')
  })
})
