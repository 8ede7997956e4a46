/** How the attempts of a job end. interruptions.fault.test.ts has the causes that abort them. */

import { setTimeout as sleep } from 'node:timers/promises'
import { type JobContext, type Sql, sql } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { INTERNALS } from '../../../src/core/validation/private-keys.ts'
import { freshShop, record } from '../messages/shop.ts'
import { ADA, HOUR, loggedShop, refuse, retry } from './shop.ts'

const range = (length: number) => Array.from({ length }, (_, n) => n)

describe.each(inThisRun(storeKinds))('how jobs finish on %s', (kind) => {
  describe('a Promise.all branch that is still running after its attempt has failed', () => {
    it.for([
      ['in memory', 300],
      ['parked', 3_600_000],
    ] as const)(
      'can still commit its transaction while the job waits for a retry (job is %s)',
      async ([, delayMs]) => {
        const { hf, effects } = await freshShop(kind)
        const [mails, failed] = [[] as string[], deferred<void>()]
        async function send(to: string) {
          if (to === 'bad') throw new Error('550')
          await failed.promise
          mails.push(to)
        }
        async function work(users: string[], { transaction, attempt }: JobContext) {
          if (attempt > 1) await failed.promise.then(() => until(async () => (await effects()).length === 2))
          const marked = await effects()
          const open = users.filter((user) => !marked.includes(user))
          await Promise.all(
            open.map((user) => send(user).then(() => transaction(user, (tx) => record(tx, user)))),
          )
        }
        const notify = hf.job('notify', work, { retry: retry(2, delayMs) })
        await hf.worker([notify]).start()
        const job = await notify.start(hf, ['ada', 'bad', 'bob'])
        const admin = createAdmin(hf)
        const retryNow = { action: 'work.retry', filter: { ids: [job.id] } } as const
        // An operator cannot retry a job that a worker still has in memory.
        const isParked = async () => (await admin.run(retryNow, { ...ADA, dryRun: true })).ids.length > 0
        await until(async () => (delayMs > 1_000 ? isParked() : (await admin.workItem(job.id))?.error))
        failed.resolve()
        await until(async () => (await effects()).length === 2)
        if (delayMs > 1_000) await admin.run(retryNow, ADA)
        await expect(job.result()).rejects.toThrow('550')
        expect(mails).toEqual(['ada', 'bob'])
      },
    )

    it.for(['begins', 'is open'])('cannot commit a transaction that %s during onFailure', async (when) => {
      const { hf, effects, warningsWith } = await loggedShop(kind)
      const [mayBegin, hasBegun, mayCommit] = [deferred<void>(), deferred<void>(), deferred<void>()]
      let late: Promise<unknown> | undefined
      let failures = 0
      async function work(_: unknown, { transaction, attempt }: JobContext) {
        // On SQLite, an open transaction would keep the worker from recording the failure.
        const staysOpen = when === 'is open' && kind === 'postgres'
        if (attempt === 2 && staysOpen) await Promise.all([mayBegin.resolve(), hasBegun.promise])
        late ??= mayBegin.promise.then(() =>
          transaction('charge', async (tx) => {
            await record(tx, 'charge')
            hasBegun.resolve()
            await mayCommit.promise
          }),
        )
        if (attempt === 2) await sleep(1)
        throw new Error('503')
      }
      const job = hf.job('render', work, {
        retry: retry(2),
        async onFailure() {
          failures += 1
          mayBegin.resolve()
          mayCommit.resolve()
          await late?.catch(() => {})
        },
      })
      await hf.worker([job]).start()
      const result = expect(job.run(undefined)).rejects.toThrow('503')
      // `onFailure` waits for the open transactions of earlier attempts in its process.
      await hasBegun.promise
      await until(
        async () => (await createAdmin(hf).work())?.items[0]?.state === 'compensating' || failures > 0,
      )
      mayCommit.resolve()
      await result
      await expect(late).rejects.toMatchObject({ code: 'STALE_EPOCH' })
      expect([await effects(), failures, warningsWith('allSettled').length]).toEqual([[], 1, 1])
    })
  })

  it('requires confirmation to retry a job whose onFailure has committed, even in bulk or through a parent', async () => {
    const { hf, effects } = await freshShop(kind)
    let isDown = true
    async function work(_: unknown, { transaction }: JobContext) {
      await transaction('charge', (tx) => record(tx, 'charge'))
      if (isDown) await refuse('503')
    }
    const render = hf.job('render', work, {
      onFailure: (_, { transaction }) => transaction('refund', (tx) => record(tx, 'refund')),
    })
    const order = hf.saga('order', (s) => s.child('render', render, undefined))
    const worker = hf.worker([render, order])
    const handles = [
      await render.start(hf, undefined, { id: 'job' }),
      await order.start(hf, undefined, { id: 'saga' }),
    ]
    await worker.drain()
    isDown = false
    const admin = createAdmin(hf)
    const states = () => worker.drain().then(() => Promise.all(handles.map((handle) => handle.state())))

    for (const filter of [{ all: true as const }, { ids: ['job', 'saga'] }]) {
      const report = JSON.stringify(await admin.run({ action: 'work.retry', filter }, ADA))
      expect(report).toContain(
        `\\"refund\\" in onFailure, and neither that nor the job's committed transactions will run again`,
      )
      expect(await states()).toEqual(['failed', 'failed'])
    }
    await admin.run(
      { action: 'work.retry', filter: { ids: ['job', 'saga'] }, acceptRepeats: ['refund', 'render/refund'] },
      ADA,
    )
    expect(await states()).toEqual(['completed', 'completed'])
    expect((await effects()).toSorted()).toEqual(['charge', 'charge', 'refund', 'refund'])
  })

  it('explains that retention may have expired if a retried job awaits another job that no longer exists', async () => {
    const { hf } = await freshShop(kind)
    const admin = createAdmin(hf)
    const render = hf.job('render', () => 'invoice.pdf')
    async function work(_: unknown, { transaction }: JobContext) {
      const id = await transaction('render', async (tx) => (await render.start(tx, undefined)).id)
      await render.get(id).result()
      throw new Error('503')
    }
    const send = hf.job('send', work, { retry: retry(1) })
    const worker = hf.worker([send, render])
    const job = await send.start(hf, undefined)
    await worker.drain()
    await advance(worker, 72 * HOUR)
    await until(async () => worker.drain().then(async () => (await admin.work())?.items.length === 1))
    await admin.run({ action: 'work.retry', filter: { ids: [job.id] } }, ADA)
    await worker.drain()
    await expect(job.result()).rejects.toThrow(/there is no job .* expired.*retentionMs/)
  })

  it('does not overlap runs if a schedule is removed and set again', async () => {
    const { hf } = await freshShop(kind)
    const [runs, mayEnd] = [[] as string[], deferred<void>()]
    const sync = hf.job('sync', async (customer: string) => {
      runs.push(customer)
      if (customer === 'acme') await mayEnd.promise
    })
    const set = (id: string) => sync.schedule(hf, id, { id, cron: '* * * * * *' })
    await hf.worker([sync]).start()
    await set('acme')
    await until(() => runs.length === 1)
    await sync.unschedule(hf, 'acme')
    await set('acme')
    // The run ids of this schedule have the same prefix as those of `acme`, but must not be confused with
    // them.
    await set('acme@2')
    await until(() => runs.filter((customer) => customer === 'acme@2').length === 2).finally(() =>
      mayEnd.resolve(),
    )
    expect(runs.filter((customer) => customer === 'acme')).toHaveLength(1)
    await until(() => runs.filter((customer) => customer === 'acme').length === 2)
  })

  it('rejects a generator as a job', async () => {
    const { hf } = await freshShop(kind)
    async function* rows() {
      yield 1
    }
    expect(() => hf.job('import', rows)).toThrow('must not be a generator function')
    const wrapped = hf.job('import', () => rows())
    await hf.worker([wrapped]).start()
    await expect(wrapped.run(undefined)).rejects.toThrow('returned a generator')
  })

  describe('alwaysReplay', () => {
    type Shop = Awaited<ReturnType<typeof freshShop>>
    const unsaved = async ({ effects }: Shop, count = 3) => {
      const saved = await effects()
      return range(count).filter((item) => !saved.includes(String(item)))
    }
    const PROGRAMS: [string, number | string, (shop: Shop, context: JobContext) => Promise<unknown>][] = [
      [
        'names its transactions by id',
        3,
        async (shop, { transaction }) => {
          for (const id of await unsaved(shop)) await transaction(`item ${id}`, (tx) => record(tx, `${id}`))
        },
      ],
      [
        'has more transactions than alwaysReplay interrupts',
        110,
        async (shop, { transaction }) => {
          for (const id of await unsaved(shop, 110))
            await transaction(`item ${id}`, (tx) => record(tx, `${id}`))
        },
      ],
      [
        'runs its transactions concurrently',
        3,
        (_, { transaction }) =>
          Promise.all(range(3).map((id) => transaction(`item ${id}`, (tx) => record(tx, `${id}`)))),
      ],
      [
        'uses once',
        3,
        async ({ hf }, { idempotencyKey }) => {
          for (const id of range(3))
            await hf.once({ idempotencyKey, scope: `${id}` }, (tx) => record(tx, `${id}`))
        },
      ],
      [
        'names its transactions by their index in a list that shrinks between attempts',
        2,
        async (shop, { transaction }) => {
          for (const [i, id] of (await unsaved(shop)).entries())
            await transaction(`item ${i}`, (tx) => record(tx, `${id}`))
        },
      ],
      [
        'passes a value out of a transaction through a variable instead of returning it',
        0,
        async (_, { transaction }) => {
          let ids: number[] = []
          await transaction('read', () => {
            ids = range(3)
          })
          for (const id of ids) await transaction(`item ${id}`, (tx) => record(tx, `${id}`))
        },
      ],
      [
        'writes outside its transactions',
        6,
        async ({ hf }) => {
          for (const id of range(3)) await hf.transaction((tx) => record(tx, `${id}`))
        },
      ],
      [
        'puts a random value into its transaction names',
        'new names in each attempt',
        (_, { transaction }) => transaction(`item ${Math.random()}`, () => {}),
      ],
    ]

    it.for(PROGRAMS)(
      'tests a job that %s (expected number of writes, or error: %s)',
      async ([, expected, program]) => {
        const shop = await freshShop(kind)
        const attempts = new Set<number>()
        const work = (_: unknown, context: JobContext) =>
          attempts.add(context.attempt) && program(shop, context)
        const job = shop.hf.job('import', work, { retry: { maxAttempts: 1 } })
        await shop.hf.worker([job], { alwaysReplay: true }).start()
        if (typeof expected === 'string') await expect(job.run(undefined)).rejects.toThrow(expected)
        else expect(await job.run(undefined).then(shop.effects)).toHaveLength(expected)
        expect([...attempts]).toEqual([1])
      },
    )

    it('also runs onFailure twice', async () => {
      const { hf, effects } = await freshShop(kind)
      const job = hf.job('import', () => refuse(), {
        onFailure: () => hf.transaction((tx) => record(tx, 'refund')),
      })
      await hf.worker([job], { alwaysReplay: true }).start()
      await expect(job.run(undefined)).rejects.toThrow('no')
      expect(await effects()).toEqual(['refund', 'refund'])
    })
  })
})

describe('a connection that breaks inside a transaction', () => {
  async function payout(maxAttempts: number, onError: 'throws' | 'tries again' | 'goes on') {
    const { hf, effects } = await freshShop('postgres')
    let [payments, breaks] = [0, 1]
    async function work(_: unknown, { transaction }: JobContext) {
      payments += 1
      const note = () =>
        transaction('paid', async (tx) => {
          if (breaks-- > 0) await tx.query(sql`select pg_terminate_backend(pg_backend_pid())`)
          await record(tx, 'paid')
        })
      await (onError === 'throws'
        ? note()
        : note().catch(() => (onError === 'tries again' ? note() : undefined)))
    }
    const job = hf.job('payout', work, { retry: retry(maxAttempts) })
    const handle = await job.start(hf, undefined)
    await hf.worker([job]).drain()
    return [await handle.state(), payments, (await effects()).length]
  }

  it('uses up an attempt', async () => expect(await payout(1, 'throws')).toEqual(['failed', 1, 0]))
  it('fails the attempt even if the job catches the error', async () =>
    expect(await payout(2, 'goes on')).toEqual(['completed', 2, 1]))
  it('does not use up an attempt if the job retries the transaction itself', async () =>
    expect(await payout(1, 'tries again')).toEqual(['completed', 1, 1]))
})

it.for([
  ['signal', 'work_signal'],
  ['schedule', 'work_schedule'],
] as const)(
  'retries a job that caught and ignored a connection error from its %s call',
  async ([call, name]) => {
    const { hf } = await freshShop('postgres')
    const table = hf[INTERNALS].store.table(name)
    const run = (statement: Sql) => hf.transaction((tx) => tx.query(statement))
    await run(sql`create function away() returns trigger language plpgsql
    as 'begin perform pg_terminate_backend(pg_backend_pid()); return new; end'`)
    await run(sql`create trigger away before insert on ${table} for each row execute function away()`)
    const approval = await hf.saga('approval', (s) => s.receive('approved')).start(hf, undefined)
    const report = hf.job('report', () => {})
    const calls = {
      signal: () => approval.signal('approved', true, { id: 'a' }),
      schedule: () => report.schedule(hf, undefined, { id: 'a', cron: DISTANT_CRON }),
    }
    const work = async () => void (await calls[call]().catch(() => run(sql`drop trigger away on ${table}`)))
    const job = hf.job('approve', work, { retry: retry(2) })
    await job.start(hf, undefined)
    await hf.worker([job]).drain()
    expect(await run(sql`select from ${table}`)).toHaveLength(1)
  },
)
