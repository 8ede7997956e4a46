/**
 * Once a job or a saga has been deleted, its id is free, whatever the first run has left behind.
 * @module-tag slow
 */
import {
  defineSagaReplies,
  type OwnTransaction,
  replyToSaga,
  type SagaContext,
  type SagaHandle,
  sagaHandler,
} from 'holdfast'
import { checkUpgrade, createAdmin } from 'holdfast/admin'
import { sagaStep } from 'holdfast/http'
import { advance } from 'holdfast/testing'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { type StoreKind, storeKinds } from '#support/stores'
import { freshShop, openShop, record } from '../messages/shop.ts'
import { ADA, HOUR, refuse, retry } from './shop.ts'

const DAY = 24 * HOUR
const ID = { id: 'sync' }
const SHORT = { retentionMs: HOUR }

/** Each part records an effect with its own name and the day that it was given. */
async function openParts(kind: StoreKind) {
  const shop = await freshShop(kind)
  const { hf } = shop
  const leaf = hf.job('leaf', async (what: string, { transaction }) => {
    await transaction('write', (tx) => record(tx, what))
  })
  const middle = hf.saga('middle', async (s, day: string) => {
    await s.transaction('write', (tx) => record(tx, `child ${day}`))
    await s.child('leaf', leaf, `grandchild ${day}`)
  })
  const topic = hf.topic('days', { events: { command: v.string(), event: v.string() }, key: () => 'one' })
  const replies = defineSagaReplies(hf, 'replies')
  const consumer = topic.consumer('service', {
    event: (tx, what) => record(tx, what),
    command: sagaHandler(hf, async (tx, day: string, { replyTo }) => {
      await record(tx, `command ${day}`)
      await replyToSaga(hf, tx, replyTo, day)
    }),
  })
  const route = sagaStep(hf, { do: (tx, day) => record(tx, `remote ${day}`) })
  const fetch: typeof globalThis.fetch = (url, init) => route(new Request(url, init))
  const admin = createAdmin(hf)
  const purge = (id: string) => admin.run({ action: 'work.purge', filter: { ids: [id] } }, ADA)
  const work = [leaf, middle, replies, consumer]
  return { ...shop, admin, purge, leaf, middle, topic, replies, fetch, work }
}

type Parts = Awaited<ReturnType<typeof openParts>>

const saga =
  (code: (s: SagaContext<OwnTransaction>, day: string, parts: Parts) => Promise<unknown>) => (parts: Parts) =>
    parts.hf.saga('sync', (s, day: string) => code(s, day, parts).then(() => day), SHORT)

const CASES = [
  {
    name: 'a job',
    effects: ['job', 'keyed'],
    define: ({ hf }: Parts) =>
      hf.job(
        'sync',
        async (day: string, { transaction, idempotencyKey }) => {
          await transaction('write', (tx) => record(tx, `job ${day}`))
          await hf.once({ scope: 'sync', idempotencyKey, input: null }, (tx) => record(tx, `keyed ${day}`))
          return day
        },
        SHORT,
      ),
  },
  {
    name: 'a saga with children',
    effects: ['a', 'b', 'c'],
    define: saga((s, day, { leaf }) =>
      Promise.all(['a', 'b', 'c'].map((name) => s.child(name, leaf, `${name} ${day}`))),
    ),
  },
  {
    name: 'a saga with a grandchild',
    effects: ['child', 'grandchild'],
    define: saga((s, day, { middle }) => s.child('middle', middle, day)),
  },
  {
    name: 'a saga with signals',
    effects: ['signal'],
    signals: ['received', 'left over'],
    define: saga(async (s) => {
      const day = await s.receive('day')
      await s.transaction('write', (tx) => record(tx, `signal ${day}`))
    }),
  },
  {
    name: 'a saga with a command',
    effects: ['command', 'reply'],
    define: saga(async (s, day, { topic, replies }) => {
      const reply = await s.message('ask', topic, 'command', day, { reply: { on: replies } })
      await s.transaction('write', (tx) => record(tx, `reply ${reply}`))
    }),
  },
  {
    name: 'a saga with a remote step',
    effects: ['remote'],
    define: saga((s, day, { fetch }) =>
      s.http('call', { url: 'http://127.0.0.1/', fetch, input: day, compensate: false }),
    ),
  },
  {
    name: 'a saga whose effects have ids',
    effects: ['drawn id'],
    deduplicated: ['chosen event id', 'chosen job id'],
    define: saga((s, day, { topic, leaf }) => {
      const id = s.id()
      return s.transaction('write', async (tx) => {
        await topic.publish(tx, 'event', `drawn id ${day}`, { id })
        await topic.publish(tx, 'event', 'chosen event id', { id: s.sagaId })
        await leaf.start(tx, 'chosen job id', { id: `mail-${s.sagaId}` })
      })
    }),
  },
]

describe.each(storeKinds)('an id that is used again on %s', (kind) => {
  describe.each(['its expiry', 'a purge'])('after %s', (removal) => {
    it.each(CASES)(
      'has all effects of the second run once, for $name',
      async ({ define, effects, signals = [], deduplicated = [] }) => {
        const parts = await openParts(kind)
        const { hf } = parts
        const sync = define(parts)
        const worker = hf.worker([sync, ...parts.work])
        const expected = [...deduplicated]
        for (const day of ['Monday', 'Tuesday']) {
          const handle = await sync.start(hf, day, ID)
          for (const id of signals) await (handle as unknown as SagaHandle).signal(hf, 'day', day, { id })
          await worker.drain()
          expect(await handle.result()).toBe(day)
          expected.push(...effects.map((effect) => `${effect} ${day}`))
          await (removal === 'a purge' ? parts.purge('sync') : advance(worker, DAY))
        }
        expect((await parts.effects()).sort()).toEqual(expected.sort())
      },
    )
  })

  it('fails the saga, and deletes nothing, if an unrelated job has the id of its child', async () => {
    const { hf, leaf, effects } = await openParts(kind)
    const sync = hf.saga('sync', (s) => s.child('leaf', leaf, 'child'))
    const worker = hf.worker([sync, leaf])
    const unrelated = await leaf.start(hf, 'unrelated', { id: 'sync/leaf' })
    await worker.drain()
    const handle = await sync.start(hf, undefined, ID)
    await worker.drain()
    await expect(handle.result()).rejects.toThrow('already uses the id')
    expect([await unrelated.state(), await effects()]).toEqual(['completed', ['unrelated']])
  })

  it('fails the saga, and deletes nothing, if the earlier child has not finished', async () => {
    const { hf, admin, purge } = await openParts(kind)
    const pay = hf.saga('pay', async (s) => {
      await s.step('charge', () => {}, { compensate: () => refuse(), compensateRetry: retry(1) })
    })
    const sync = hf.saga('sync', (s) => s.child('pay', pay, undefined).then(() => refuse()))
    const worker = hf.worker([sync, pay])
    await sync.start(hf, undefined, ID)
    await worker.drain()
    await admin.run({ action: 'work.skip', filter: { ids: ['sync'] } }, ADA)
    await worker.drain()
    await purge('sync')
    const handle = await sync.start(hf, undefined, ID)
    await worker.drain()
    await expect(handle.result()).rejects.toThrow('already uses the id')
    expect(await pay.get('sync/pay').state()).toBe('stuck')
  })

  describe('while a child of the first run remains', () => {
    /** Monday's saga has expired before its child, and Tuesday's saga is waiting. */
    async function withLeftover() {
      const parts = await openParts(kind)
      const { hf, middle } = parts
      const sync = saga((s, day) => (day === 'Monday' ? s.child(day, middle, day) : s.receive('go')))(parts)
      const worker = hf.worker([sync, ...parts.work])
      await sync.start(hf, 'Monday', ID)
      await advance(worker, DAY)
      await sync.start(hf, 'Tuesday', ID)
      await worker.drain()
      const leftovers = [middle.get('sync/Monday'), parts.leaf.get('sync/Monday/leaf')]
      const states = () => Promise.all(leftovers.map((one) => one.state().catch(({ code }) => code)))
      expect(await states()).toEqual(['completed', 'completed'])
      return { ...parts, sync, worker, states }
    }

    it.each(['expire', 'be purged'])('lets that child %s', async (removal) => {
      const { worker, purge, states } = await withLeftover()
      await (removal === 'expire' ? advance(worker, 30 * DAY) : purge('sync/Monday'))
      expect(await states()).toEqual(['WORK_NOT_FOUND', 'WORK_NOT_FOUND'])
    })

    it('lets an operator retry the new saga after that child was erased', async () => {
      const { hf, worker, admin, sync } = await withLeftover()
      const tuesday = sync.get('sync')
      await tuesday.cancel(hf)
      await worker.drain()
      const erased = await admin.run({ action: 'data.erase', filter: { workId: 'sync/Monday' } }, ADA)
      await admin.run({ action: 'work.retry', filter: { ids: ['sync'] }, from: 'go' }, ADA)
      await worker.drain()
      expect(await tuesday.state()).toBe('waiting')
      expect(JSON.stringify(erased)).not.toContain('cannot be retried')
    })

    it('does not check new code against that child', async () => {
      const { hf } = openShop((await withLeftover()).url)
      const changed = hf.saga('middle', (s) => s.step('another', () => {}))
      const unchanged = hf.saga('sync', (s) => s.receive('go'))
      expect((await checkUpgrade(hf, [changed, unchanged])).problems).toEqual([])
    })
  })
})
