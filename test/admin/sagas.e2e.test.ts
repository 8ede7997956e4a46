import { defineSagaReplies } from 'holdfast'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { createOutbox, startConsumer, storeQueue } from '#support/message-engines'
import { freshStore, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { runAction } from '../../src/admin/actions/actions.ts'
import { createContext } from '../../src/admin/paging/reader.ts'
import { deliverReply, replyAddressOf, replyMessage } from '../../src/work/saga/message-step.ts'
import { type Hf, startWorker } from '../work/stores.ts'
import { adminOf } from './on-store.ts'
import { ANN, addDeadLetter, exactly, finish, hideCard, run } from './scene.ts'

const HOUR_MS = 3_600_000
const SECRET = { card: 'secret' }
const fail = () => Promise.reject(new Error('the gate is closed'))

const commandTopic = (hf: Hf, name: string) =>
  hf.topic(name, { events: { cook: v.number(), notify: v.number() }, key: () => 'key' })

describe.each(storeKinds)('operations on sagas on %s', (kind) => {
  it('report why each saga waits, including sagas that retry in memory', async () => {
    await using opened = await freshStore(kind)
    const { hf, store } = opened
    const operations = adminOf(store, { redact: hideCard })
    const child = hf.saga('part', (s) => s.receive('never'))
    const order = hf.saga('order', async (s, input: object) => {
      await s.step('hold', () => input)
      if (s.sagaId === 'timer') await s.sleep('rest', HOUR_MS)
      if (s.sagaId === 'child') await s.child('part', child, undefined)
      const pauseMs = s.sagaId === 'retry' ? HOUR_MS / 4 : HOUR_MS
      if (s.sagaId.startsWith('retry'))
        await s.step('ship', fail, {
          retry: { maxAttempts: 1_000, initialDelayMs: pauseMs, maxDelayMs: pauseMs },
        })
      return s.receive('paid')
    })
    for (const id of ['timer', 'signal', 'child', 'retry-later']) await order.start(hf, SECRET, { id })
    expect((await operations.overview()).warnings).toMatchObject([{ kind: 'work' }])
    const parking = await startWorker(hf, [order, child])
    const groups = async () =>
      (await operations.workGroups())?.groups.map((g) => `${g.name} ${g.state} ${g.count.value}`)
    const waiting = ['order waiting 3', 'part waiting 1']
    await expect.poll(groups, { timeout: 20_000 }).toEqual(['order retrying 1', ...waiting])
    await parking.stop()
    await using _worker = await startWorker(hf, [order, child], { parkDelayMs: HOUR_MS / 2 })
    await order.start(hf, SECRET, { id: 'retry' })
    await expect.poll(groups, { timeout: 20_000 }).toEqual(['order retrying 2', ...waiting])
    const failing = {
      waitsFor: 'retry',
      why: expect.stringMatching(/^Step ".*" failed: the gate is closed; it is being retried$/),
    }
    expect((await operations.work({ filter: { waitsFor: 'retry' } }))?.items).toMatchObject([
      failing,
      failing,
    ])
    expect((await operations.workItem('child'))?.timeline[1]).toMatchObject({ childId: 'child/part' })
    expect(await operations.workItem('signal')).toMatchObject({
      awaitedSignals: ['paid'],
      actions: ['sagas.signal', 'work.cancel', 'work.abandon'],
    })
    expect((await operations.find('gate is closed')).work).toMatchObject([failing, failing])
    expect((await operations.find('TIME')).work).toMatchObject([{ id: 'timer' }])
    expect((await operations.find('secret')).work).toEqual([])

    expect(
      await run(operations, {
        action: 'sagas.signal',
        filter: { name: 'order', waitsFor: 'signal' },
        name: 'paid',
        payload: SECRET,
      }),
    ).toEqual(['done'])
    expect(await order.get('signal').result()).toEqual(SECRET)
    expect(
      JSON.stringify([
        await operations.workItem('signal'),
        await store.read('select target, selection from holdfast_audit'),
      ]),
    ).not.toContain('secret')
    expect(await run(operations, { action: 'work.purge', filter: { all: true } })).toEqual(['done'])
    expect(await run(operations, { action: 'work.cancel', filter: { waitsFor: 'retry' } })).toEqual([
      'done',
      'done',
    ])
    await expect(order.get('retry').result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
  })

  it('report a reply as received even if the timeline is truncated and no longer shows its step', async () => {
    await using opened = await freshStore(kind)
    const { hf, store } = opened
    const operations = adminOf(store)
    const dishes = commandTopic(hf, 'dishes')
    const answers = defineSagaReplies(hf, 'answers')
    const order = hf.saga('order', async (s) => {
      await s.message('cook', dishes, 'cook', 1, { reply: { on: answers } })
      await s.receive('paid')
      for (let i = 0; i < 501; i++) await s.sleep(`pause ${i}`, 0)
    })
    await using _worker = await startWorker(hf, [order], { parkDelayMs: 50 })
    const handle = await order.start(hf, undefined, { id: 'o' })
    await expect
      .poll(() => operations.workItem('o'), { timeout: 20_000 })
      .toMatchObject({ waitsFor: 'reply', why: 'It is waiting for the reply to "cook"', awaitedSignals: [] })
    for (const name of ['other', 'paid']) await handle.signal(name)
    const headers = { 'holdfast-saga': 'o', 'holdfast-step': 'cook' }
    await store.transaction((tx) =>
      deliverReply(tx, { id: 'r', headers, payload: { type: 'reply', data: 1 } }),
    )
    await handle.result()
    const shown = await operations.workItem('o')
    expect(shown?.signals.map(({ received }) => received)).toEqual([false, true, true])
  })

  it.each(['o', 'o'.repeat(200)])(
    'report the dead-lettered command or reply of a waiting step (%#)',
    async (id) => {
      await using opened = await freshStore(kind)
      const { hf, store } = opened
      const operations = adminOf(store)
      const outbox = createOutbox(store)
      const [dishes, notices] = [commandTopic(hf, 'dishes'), commandTopic(hf, 'answers')]
      const answers = defineSagaReplies(hf, 'answers')
      const order = hf.saga('order', async (s) => {
        await s.message('notify', notices, 'notify', 1)
        await s.message('cook', dishes, 'cook', 1, { reply: { on: answers } })
      })
      const broken = new Set(['dishes', 'answers'])
      await using broker = storeQueue(store)
      const options = {
        broker,
        group: 'shop',
        retry: { maxAttempts: 1 },
        deadLetterPollIntervalMs: 50,
        log: { warn() {}, error() {} },
      }
      await using _kitchen = startConsumer(store, {
        ...options,
        topic: 'dishes',
        handler: (tx, message) =>
          broken.has('dishes')
            ? fail()
            : outbox.publish(tx, replyMessage(replyAddressOf(message.headers) as string, 1)),
      })
      await using _answers = startConsumer(store, {
        ...options,
        topic: 'answers',
        handler: (tx, message) => (broken.has('answers') ? fail() : deliverReply(tx, message)),
      })
      await using _worker = await startWorker(hf, [order], { parkDelayMs: 50 })
      const handle = await order.start(hf, undefined, { id })
      // This dead letter and that of "notify" have the command's key, but the saga does not wait for them.
      await addDeadLetter(store, 'key')
      await until(async () => (await operations.deadLetters())?.total.value === 3)
      for (const [role, topic] of [
        ['command', 'dishes'],
        ['reply', 'answers'],
      ] as const) {
        await expect
          .poll(() => operations.workItem(id), { timeout: 20_000 })
          .toMatchObject({
            deadLetters: [{ role, topic, step: 'cook' }],
            actions: ['work.cancel', 'work.abandon'],
          })
        broken.delete(topic)
        await run(operations, { action: 'dead-letters.retry', filter: { topic } })
      }
      await handle.result()
      expect((await operations.workItem(id))?.deadLetters).toEqual([])
    },
  )

  it('search the message of an error, but not its other JSON fields', async () => {
    await using opened = await freshStore(kind)
    const operations = adminOf(opened.store)
    // The length limit of the error message falls inside a surrogate pair.
    const error = Object.assign(new Error(`no "soup"${'🍜'.repeat(3_000)}`), { reason: 'secret' })
    const order = opened.hf.saga('order', () => Promise.reject(error))
    await using _worker = await startWorker(opened.hf, [order])
    await expect((await order.start(opened.hf, undefined, { id: 'o' })).result()).rejects.toThrow()
    for (const [search, count] of [
      ['message', 0],
      ['secret', 0],
      ['no "soup"', 1],
    ] as const)
      expect((await operations.work({ filter: { search } }))?.total, search).toEqual(exactly(count))
  })

  it('skip sagas and steps that became stuck after the plan was made', async () => {
    await using opened = await freshStore(kind)
    const { hf, store } = opened
    const operations = adminOf(store)
    const order = hf.saga('order', async (s) => {
      await s.receive('go')
      const paid = await s.pivot('pay', () => 7)
      for (const step of ['pack', 'ship']) await paid.step(step, fail, { retry: { maxAttempts: 1 } })
    })
    await using _worker = await startWorker(hf, [order])
    const stuck = (id: string, step: string) =>
      until(async () => (await operations.workItem(id))?.why.startsWith(`Step "${step}" failed`))
    const old = await order.start(hf, undefined, { id: 'old' })
    await (await order.start(hf, undefined, { id: 'new' })).signal('go')
    await stuck('new', 'pack')
    expect(await operations.workItem('new')).toMatchObject({
      actions: ['work.retry', 'work.skip', 'work.compensate', 'work.abandon'],
      timeline: [{}, { status: 'done' }, { status: 'failing' }],
    })
    const request = { action: 'work.skip', filter: { state: 'stuck' } } as const
    const [first, second] = [await operations.plan(request, ANN), await operations.plan(request, ANN)]
    const compensate = await operations.plan({ ...request, action: 'work.compensate', acceptRisk: true }, ANN)
    const retry = await operations.plan({ ...request, action: 'work.retry' }, ANN)
    expect(first.count).toEqual(exactly(1))
    await old.signal('go')
    await stuck('old', 'pack')
    expect(await finish(operations, first)).toMatchObject([{ id: 'new', outcome: 'done' }])
    await stuck('new', 'ship')
    for (const stale of [second, compensate, retry])
      expect(await finish(operations, stale)).toMatchObject([{ id: 'new', outcome: 'skipped' }])
    expect(
      await run(operations, { action: 'work.compensate', filter: { ids: ['old'] }, acceptRisk: true }),
    ).toEqual(['done'])
    await expect(old.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
  })

  it('purge more sagas than a report can list', async () => {
    await using opened = await freshStore(kind)
    const { store } = opened
    await store.execute(`insert into holdfast_work (id, incarnation, name, phase, started_at_ms, ended_at_ms)
      values ('a', 1, 'order', 'completed', 1, 1), ('b', 2, 'order', 'failed', 2, 2), ('c', 3, 'order', 'completed', 3, 3)`)
    const report = await runAction(
      createContext(store, { statementTimeoutMs: 30_000 }),
      { action: 'work.purge', filter: { all: true } },
      { ...ANN, dryRun: false, maxItems: 2 },
    )
    expect(report).toEqual({ ids: ['a', 'b'], unlisted: 1, skipped: [] })
    expect(await store.read('select id from holdfast_work')).toEqual([])
  })

  it('reject a bulk action without changing anything if more sagas match than maxItems allows', async () => {
    await using opened = await freshStore(kind)
    const { hf, store } = opened
    const order = hf.saga('order', async () => {})
    for (const id of ['a', 'b', 'c']) await order.start(hf, undefined, { id })
    const cancel = (maxItems: number) =>
      runAction(
        createContext(store, { statementTimeoutMs: 30_000 }),
        { action: 'work.cancel', filter: { all: true } },
        { ...ANN, dryRun: false, maxItems },
      )
    await expect(cancel(2)).rejects.toThrow('more than 2 items match')
    expect(await store.read("select id from holdfast_work_signal where name = '/cancel'")).toEqual([])
    expect((await cancel(3)).ids).toEqual(['a', 'b', 'c'])
  })
})

it('reports a saga without a delay as queued, even if the database clock advances during its insert', async () => {
  await using opened = await freshStore('postgres')
  const { hf, store } = opened
  await store.execute(`create function public.clock_timestamp() returns timestamptz language sql
    as 'select pg_catalog.clock_timestamp() from pg_sleep(0.002)'`)
  await hf.transaction(async (tx) => {
    await tx.execute('set local search_path = public, pg_catalog')
    await hf.saga('order', async () => {}).start(tx, undefined)
  })
  expect((await adminOf(store).workGroups())?.groups).toMatchObject([{ state: 'queued' }])
})
