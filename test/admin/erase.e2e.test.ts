import { defineSagaReplies, replyToSaga, sagaHandler, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { idempotent } from 'holdfast/http'
import { advance } from 'holdfast/testing'
import * as v from 'valibot'
import { describe, expect, it, vi } from 'vitest'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'
import { holdfast } from '../cli/run.ts'

const ANN = { actor: 'ann' }
const Person = v.object({ id: v.string(), street: v.string() })
type Person = v.InferOutput<typeof Person>
const [ADA, BOB] = [
  { id: 'ada', street: 'Marker Lane' },
  { id: 'ada~b', street: 'Other Road' },
]
const ORDERS = { events: { placed: Person }, key: ({ id }: Person) => id }
const ALL = { messageKey: 'ada', workKey: 'ada', onceScope: 'ada' }
const ERASED = { code: 'DATA_ERASED' }
const retry = { maxAttempts: 1 }
const fail = ({ street }: Person) => Promise.reject(new Error(`unknown street ${street}`))

describe.each(inThisRun(storeKinds))('erasing on %s', (kind) => {
  /** Searches every column of every table. */
  async function columnsWith({ query }: FreshHoldfast, { street }: Person): Promise<string[]> {
    const tables = await query<{ name: string }>(
      kind === 'sqlite'
        ? "select name from sqlite_master where type = 'table'"
        : "select 'holdfast.' || tablename as name from pg_tables where schemaname = 'holdfast'",
    )
    const found: string[] = []
    for (const { name } of tables)
      for (const [column, value] of (await query(`select * from ${name}`)).flatMap(Object.entries))
        if (String(value).includes(street)) found.push(`${name.replace(/.*holdfast_/, '')}.${column}`)
    return found.sort()
  }

  it('removes all data of one person, keeps the data of another person, and causes no work to run twice', async () => {
    await using db = await freshHoldfast(kind, { log: silentLog })
    await using bank = await freshHoldfast(kind)
    const { hf } = db
    const admin = createAdmin(hf)
    const orders = hf.topic('orders', ORDERS)
    const commands = hf.topic('commands', { ...ORDERS, key: () => 'kitchen' })
    const replies = defineSagaReplies(hf, 'replies')
    const label = hf.saga('label', async (_s, person: Person) => person)
    const checkout = hf.saga(
      'checkout',
      async (s, person: Person) => {
        await s.child('label', label, person)
        await s.transaction('pay', () => person, { on: bank.hf })
        await s.message('cook', commands, 'placed', person, { reply: { on: replies } })
        await s.receive('note')
        await s.step('ship', () => fail(person), { retry })
      },
      { key: ({ id }) => id },
    )
    const mail = vi.fn((_tx: unknown, person: Person) => fail(person))
    const cook = sagaHandler(hf, (tx, person: Person, { replyTo }) => replyToSaga(hf, tx, replyTo, person))
    const worker = hf.worker([
      checkout,
      label,
      replies,
      orders.consumer('mail', { placed: mail }, { retry }),
      commands.consumer('kitchen', { placed: cook }),
    ])
    const route = (person: Person) =>
      idempotent(hf, { scope: () => person.id }, () => Response.json(person))(
        new Request('http://shop.test', { method: 'POST', headers: { 'idempotency-key': 'k' } }),
      )
    const place = (person: Person, key = 'k') =>
      hf.once({ scope: person.id, idempotencyKey: key }, async (tx) => {
        await orders.publish(tx, 'placed', person, { id: person.id, headers: { street: person.street } })
        await checkout.start(tx, person, { id: person.id })
        return person
      })
    for (const person of [ADA, BOB]) {
      await place(person)
      await route(person)
      await admin.run(
        { action: 'sagas.signal', filter: { ids: [person.id] }, name: 'note', payload: person },
        ANN,
      )
    }
    await worker.drain()
    const again = { action: 'work.retry', filter: { ids: ['ada'] }, from: 'ship' } as const
    const acceptRepeats = (await admin.run(again, ANN)).skipped[0]?.repeats
    await admin.run({ ...again, acceptRepeats }, ANN)
    const early = await admin.run(
      { action: 'data.erase', filter: { workId: 'ada' } },
      { ...ANN, dryRun: true },
    )
    expect(early.skipped.map(({ id }) => id).sort()).toEqual(['work ada', 'work ada/label'])
    await worker.drain()
    const [before, other] = [await columnsWith(db, ADA), await columnsWith(db, BOB)]
    expect(new Set(before.map((column) => column.split('.')[0])).size).toBe(7)

    await admin.run({ action: 'dead-letters.purge', filter: { key: 'ada' } }, ANN)
    const plan = await admin.plan(
      { action: 'data.erase', filter: { messageKey: 'ada', onceScope: 'ada', workId: 'ada' } },
      ANN,
    )
    expect(plan.sample.toSorted()).toEqual([
      '1 message with the key ada',
      '1 result of idempotent in the scope ada',
      '1 result of once in the scope ada',
      'work ada',
      'work ada/label',
    ])
    expect(await columnsWith(db, ADA)).toEqual(before.filter((column) => !column.startsWith('dead_letter')))
    expect(await admin.act(plan, ANN)).toMatchObject({ isDone: true, totals: { done: 5 } })
    expect(await holdfast(['erase', '--work-id', 'ada', '--store', bank.url])).toMatchObject({ code: 0 })
    expect([await columnsWith(db, ADA), await columnsWith(bank, ADA)]).toEqual([[], []])
    expect([await columnsWith(db, BOB), await columnsWith(bank, BOB)]).toEqual([
      other,
      ['idempotency_record.result'],
    ])
    expect((await admin.audit())?.items[0]).toMatchObject({ action: 'data.erase', actor: 'ann' })

    await expect(place(ADA)).rejects.toMatchObject(ERASED)
    await expect(label.get('ada/label').result()).rejects.toMatchObject(ERASED)
    expect((await route(ADA)).status).toBe(410)
    expect(await admin.run(again, ANN)).toMatchObject({
      ids: [],
      skipped: [{ reason: expect.stringContaining('erased') }],
    })
    expect(JSON.stringify(await admin.workItem('ada'))).toContain('erased')
    await place(ADA, 'another key')
    await worker.drain()
    expect([mail.mock.calls.length, await columnsWith(bank, ADA)]).toEqual([2, []])
  })

  it('finds a job by its debounce key after retries or a cancellation', async () => {
    await using db = await freshHoldfast(kind, { log: silentLog })
    const { hf } = db
    const admin = createAdmin(hf)
    const job = hf.saga('job', (s, person: Person) => s.step('send', () => fail(person), { retry }), {
      debounce: { key: ({ id }) => id, periodMs: 1 },
      key: () => 'tenant',
    })
    const worker = hf.worker([job])
    await (await job.start(hf, ADA)).cancel()
    const ids = [(await job.start(hf, ADA)).id]
    await advance(worker, 1_000)
    for (let i = 0; i < 2; i++) {
      expect(await admin.run({ action: 'work.retry', filter: { ids } }, ANN)).toMatchObject({ ids })
      await worker.drain()
    }
    await admin.run({ action: 'data.erase', filter: ALL }, ANN)
    expect(await columnsWith(db, ADA)).toEqual([])
  })

  it('keeps a dead-lettered refund command, and the step result that the refund needs', async () => {
    await using db = await freshHoldfast(kind, { log: silentLog })
    const { hf } = db
    const admin = createAdmin(hf)
    const payments = hf.topic('payments', { ...ORDERS, events: { charge: Person, refund: Person } })
    const checkout = hf.saga(
      'checkout',
      async (s) => {
        await s.message('pay', payments, 'charge', ADA, { compensate: { type: 'refund', data: ADA } })
        await s.receive('packed')
      },
      { key: () => 'ada' },
    )
    const refund = vi.fn(async () => {}).mockRejectedValueOnce(new Error('a bug'))
    const handlers = { charge: sagaHandler(hf, () => ADA), refund: sagaHandler(hf, refund) }
    const worker = hf.worker([checkout, payments.consumer('bank', handlers, { retry })])
    const order = await checkout.start(hf, undefined)
    await worker.drain()
    await order.cancel()
    await worker.drain()
    for (const filter of [{ workKey: 'ada' }, { messageKey: 'ada' }]) {
      const { details } = await admin.run({ action: 'data.erase', filter }, ANN).catch((error) => error)
      expect(details.kept.at(-1).reason).toContain('is a dead letter')
    }
    await admin.run({ action: 'dead-letters.retry', filter: { all: true } }, ANN)
    await worker.drain()
    expect(refund).toHaveBeenCalledTimes(2)
    await admin.run({ action: 'data.erase', filter: ALL }, ANN)
    expect(await columnsWith(db, ADA)).toEqual([])
  })

  it('explains how to erase the copies at a participant, even after the saga was deleted', async () => {
    await using shop = await freshHoldfast(kind)
    await using bank = await freshHoldfast(kind)
    const checkout = shop.hf.saga('checkout', (s) => s.transaction('pay', () => ADA, { on: bank.hf }), {
      key: () => 'ada',
    })
    await checkout.start(shop.hf, undefined, { id: 'o7' })
    await shop.hf.worker([checkout]).drain()
    const erase = async ({ url }: FreshHoldfast, ...options: string[]) =>
      (await holdfast(['erase', ...options, '--store', url, '--json'])).json().warnings.join('\n')
    expect(await erase(bank, '--work-key', 'ada')).toMatch(/no work in this database.*--work-id/)
    expect(await erase(shop, '--work-key', 'ada')).toContain('holdfast erase --work-id o7')
    await createAdmin(shop.hf).run({ action: 'work.purge', filter: { ids: ['o7'] } }, ANN)
    expect(await erase(shop, '--work-key', 'ada')).toMatch(/no work in this database.*has expired/)
    await erase(bank, '--work-id', 'o7')
    expect(await columnsWith(bank, ADA)).toEqual([])
  })

  it("explains how to erase a participant's copies for a job that succeeded on its first attempt", async () => {
    await using db = await freshHoldfast(kind)
    const label = db.hf.job('label', () => {}, { key: () => 'ada' })
    await label.start(db.hf, undefined, { id: 'l1' })
    await db.hf.worker([label]).drain()
    const { warnings } = await createAdmin(db.hf).run({ action: 'data.erase', filter: ALL }, ANN)
    expect(warnings).toContainEqual(expect.stringContaining('holdfast erase --work-id l1'))
  })

  it('reports unfinished work and keeps its data, so that it can finish', async () => {
    await using db = await freshHoldfast(kind)
    const { hf } = db
    const orders = hf.topic('orders', ORDERS)
    const seen: Person[] = []
    const child = hf.saga('child', async (_s, person: Person) => person, { key: ({ id }) => id })
    const parent = hf.saga('parent', async (s) => {
      const person = await s.child('c', child, ADA)
      await s.receive('go')
      await s.step('use', () => void seen.push(person))
    })
    const worker = hf.worker([parent, child, orders.consumer('c', { placed: (_tx, one) => seen.push(one) })])
    const handle = await parent.start(hf, undefined, { id: 'p' })
    await worker.drain()
    await hf.transaction((tx) => orders.publish(tx, 'placed', ADA, { id: 'queued' }))
    await hf.worker([]).drain()
    await hf.transaction((tx) => orders.publish(tx, 'placed', ADA, { id: 'unsent' }))
    const erase = () => createAdmin(hf).run({ action: 'data.erase', filter: ALL }, ANN)
    const { details } = await erase().catch((error) => error)
    expect(details.kept.map(({ id, reason }: Record<string, string>) => `${id} ${reason}`)).toEqual([
      'work p/c belongs to an unfinished saga',
      'message unsent of orders is not sent yet',
      'message queued of orders waits for a consumer',
    ])
    await handle.signal('go')
    await worker.drain()
    expect(seen).toEqual([ADA, ADA, ADA])
    expect(await erase()).toMatchObject({
      skipped: [],
      warnings: [expect.stringMatching(/^p: /), expect.stringContaining('--work-id')],
    })
    expect(await columnsWith(db, ADA)).toEqual([])
  })
})
