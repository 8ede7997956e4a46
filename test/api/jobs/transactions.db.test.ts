/** The named transactions of a job. */
import { HoldfastError, type OwnTransaction, sql } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { deferred } from '../../../src/core/time/deferred.ts'
import { INTERNALS } from '../../../src/core/validation/private-keys.ts'
import { freshShop, record } from '../messages/shop.ts'

const DAY = 86_400_000
const ANN = { actor: 'ann' }
const final = (message: string) => Object.assign(new Error(message), { final: true })

describe.each(storeKinds)('the transactions of a job on %s', (kind) => {
  it('commit once per name, in whatever order the attempts call them', async () => {
    const { hf, effects } = await freshShop(kind)
    const mailed: string[] = []
    const mail = hf.job('mail', (to: string) => void mailed.push(to))
    const calls: string[] = []
    const invoice = hf.job('invoice', async (people: string[], { attempt, transaction }) => {
      const saved = await transaction('save', async (tx) => {
        await record(tx, 'invoice')
        return { attempt, at: new Date(5) }
      })
      for (const to of attempt === 1 ? people.slice(1) : people.toReversed())
        await transaction(`mail ${to}`, async (tx) => {
          calls.push(to)
          await mail.start(tx, to)
        })
      if (attempt === 1) throw new Error('the printer is busy')
      return saved
    })
    const job = await invoice.start(hf, ['ada', 'bob', 'eve'])
    await hf.worker([invoice, mail]).drain()
    expect(await job.result()).toEqual({ attempt: 1, at: new Date(5) })
    expect([await effects(), calls, mailed.sort()]).toEqual([
      ['invoice'],
      ['bob', 'eve', 'ada'],
      ['ada', 'bob', 'eve'],
    ])
  })

  it.each(['in a loop', 'concurrently', 'after its stored result'])(
    'throw if one attempt uses the same transaction name again %s',
    async (how) => {
      const { hf, effects } = await freshShop(kind)
      const job = hf.job('invoice', async (_, { attempt, transaction }) => {
        const write = () => transaction('write', (tx) => record(tx, 'row'))
        if (how === 'concurrently') return void (await Promise.all([write(), write()]))
        await write()
        if (how === 'after its stored result' && attempt === 1) throw new Error('busy')
        await write()
      })
      const handle = await job.start(hf, undefined)
      await hf.worker([job]).drain()
      await expect(handle.result()).rejects.toThrow("put the item's id into each name")
      expect(await effects()).toEqual(['row'])
    },
  )

  it('can reuse the name of a transaction that has rolled back', async () => {
    const { hf, effects } = await freshShop(kind)
    const job = hf.job('invoice', async (_, { transaction }) => {
      const broken = (tx: OwnTransaction) => record(tx, 'lost').then(() => tx.execute('select nonsense'))
      await transaction('write', broken).catch(() => transaction('write', (tx) => record(tx, 'kept')))
    })
    await job.start(hf, undefined)
    await hf.worker([job]).drain()
    expect(await effects()).toEqual(['kept'])
  })

  it('are not repeated if the job is retried on the last day of its retention, including those in onFailure', async () => {
    const { hf, effects } = await freshShop(kind)
    const keys = { work: new Set<string>(), onFailure: new Set<string>() }
    let failures = 0
    const job = hf.job(
      'bonus',
      async (_, { idempotencyKey: key, transaction }) => {
        keys.work.add(key)
        await transaction('write', (tx) => record(tx, 'credit'))
        if (failures < 2) throw final('the password is wrong')
      },
      {
        async onFailure(_, { idempotencyKey: key, transaction }) {
          keys.onFailure.add(key)
          failures++
          await transaction('write', (tx) => record(tx, 'apology'))
        },
      },
    )
    const worker = hf.worker([job])
    const handle = await job.start(hf, undefined)
    for (let retry = 0; retry < 2; retry++) {
      await advance(worker, 29 * DAY)
      await createAdmin(hf).run(
        { action: 'work.retry', filter: { ids: [handle.id] }, acceptRepeats: ['write'] },
        ANN,
      )
    }
    await worker.drain()
    expect([await handle.state(), failures, await effects()]).toEqual(['completed', 2, ['credit', 'apology']])
    expect([keys.work.size, keys.onFailure.size]).toEqual([1, 1])
  })

  it.each([
    ['a PAYLOAD_INVALID error', () => new HoldfastError('PAYLOAD_INVALID', { subject: 'input', issues: [] })],
    ['a STEP_REFUSED error', () => new HoldfastError('STEP_REFUSED', { reason: 'no_address' })],
    [
      'an application error with the outcome not-applied',
      () => Object.assign(final('no address'), { outcome: 'not-applied' }),
    ],
  ])('the job keeps its idempotency key if an operator retries it after %s', async (_, errorOf) => {
    const { hf } = await freshShop(kind)
    const keys: string[] = []
    const job = hf.job('bill', (_, { idempotencyKey: key }) => {
      if (keys.push(key) === 1) throw errorOf()
    })
    const worker = hf.worker([job])
    const handle = await job.start(hf, undefined)
    await worker.drain()
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_FAILED', outcome: 'unknown' })
    const retry = { action: 'work.retry', filter: { ids: [handle.id] }, from: 'run' } as const
    await createAdmin(hf).run({ ...retry, acceptRepeats: ['run'] }, ANN)
    await worker.drain()
    expect(keys).toEqual([keys[0], keys[0]])
  })

  it("are awaited before the attempt ends, even if the job's code does not await them", async () => {
    const { hf, effects } = await freshShop(kind)
    const job = hf.job('import', (rows: string[], { attempt, transaction }) => {
      for (const row of rows)
        void transaction(row, async (tx) => {
          await record(tx, row)
          if (row === 'b' && attempt === 1) throw new Error('busy')
        })
      return attempt
    })
    const handle = await job.start(hf, ['a', 'b', 'c'])
    await hf.worker([job]).drain()
    expect([await handle.result(), (await effects()).sort()]).toEqual([2, ['a', 'b', 'c']])
  })

  it('commit only once if a failed attempt is still running and calls one that the retry has already committed', async () => {
    const { hf, effects } = await freshShop(kind)
    let lateCredit!: () => Promise<unknown>
    const job = hf.job(
      'credit',
      async (_, { attempt, transaction }) => {
        const credit = () => transaction('credit', (tx) => record(tx, `attempt ${attempt}`))
        if (attempt === 1) {
          lateCredit = credit // like the slower branch of a Promise.all
          throw new Error('the other branch has failed')
        }
        await credit()
        await lateCredit()
      },
      { retry: { initialDelayMs: 1, maxDelayMs: 1 } },
    )
    const handle = await job.start(hf, undefined)
    await hf.worker([job]).start()
    await handle.result()
    expect(await effects()).toEqual(['attempt 2'])
  })

  it('are rejected after the attempt, and inside another transaction', async () => {
    const { hf, effects } = await freshShop(kind)
    let late!: () => Promise<unknown>
    const job = hf.job('import', async (_, { transaction }) => {
      late = () => transaction('late', (tx) => record(tx, 'late'))
      await transaction('outer', () => transaction('inner', (tx) => record(tx, 'inner')))
    })
    const handle = await job.start(hf, undefined)
    await hf.worker([job]).drain()
    await expect(handle.result()).rejects.toThrow('a transaction is already open here')
    await expect(late()).rejects.toMatchObject({ code: 'STALE_EPOCH' })
    expect(await effects()).toEqual([])
  })

  it('are shown, erased and deleted with the job', async () => {
    const { hf } = await freshShop(kind)
    const admin = createAdmin(hf)
    const job = hf.job('invoice', (_, { transaction }) => transaction('save', () => 'secret').then(() => {}))
    const worker = hf.worker([job])
    const { id } = await job.start(hf, undefined)
    await worker.drain()
    expect((await admin.workItem(id))?.timeline).toMatchObject([
      { step: 'run' },
      { step: 'save', status: 'done' },
    ])
    const stored = () => hf.transaction((tx) => tx.query(`select result from ${calls} where step = 'save'`))
    const calls = kind === 'postgres' ? 'holdfast.holdfast_work_call' : 'holdfast_work_call'
    expect(await stored()).toEqual([{ result: '"secret"' }])
    await admin.run({ action: 'data.erase', filter: { workId: id } }, ANN)
    expect(await stored()).toEqual([{ result: null }])
    await advance(worker, 31 * DAY)
    expect(await stored()).toEqual([])
  })

  it('context.startedAt is the time of the start call, even if the job is delayed', async () => {
    const { hf } = await freshShop(kind)
    const job = hf.job('remind', (_, { startedAt }) => startedAt)
    const handle = await job.start(hf, undefined, { delayMs: DAY })
    await advance(hf.worker([job]), DAY)
    expect((await handle.result()).getTime()).toBe((await createAdmin(hf).workItem(handle.id))?.startedAtMs)
  })
})

type Shop = Awaited<ReturnType<typeof freshShop>>

function update(table: 'work' | 'lease', assignment: string) {
  return ({ hf }: Shop) => {
    const { store } = hf[INTERNALS]
    return store.execute(sql`update ${store.table(table)} set ${sql.raw(assignment)}`)
  }
}

// A takeover changes the epoch, the holder and the lease, and each check alone would reject the commit. So each case
// changes only one of them. An abandonment changes both the epoch and the phase.
it.for<[string, (shop: Shop, id: string) => Promise<unknown>]>([
  ['it has a new epoch', update('work', 'epoch = epoch + 1')],
  ['it has another holder', update('work', "holder = 'successor'")],
  ['the lease was revoked', update('lease', 'epoch = epoch + 1')],
  [
    'it was abandoned',
    ({ hf }, id) => createAdmin(hf).run({ action: 'work.abandon', filter: { ids: [id] } }, ANN),
  ],
])('a transaction of a job cannot commit after the worker has lost the job: %s', async ([, lose]) => {
  const shop = await freshShop('postgres')
  const { hf, effects } = shop
  const [isInside, mayCommit, hasEnded] = [deferred<void>(), deferred<void>(), deferred<unknown>()]
  let attempts = 0
  const zombie = hf.job('credit', async (_, { transaction }) => {
    if (++attempts > 1) return // the worker may claim the job again
    await transaction('old', async (tx) => {
      await record(tx, 'zombie')
      isInside.resolve()
      await mayCommit.promise
    }).then(hasEnded.resolve, hasEnded.resolve)
  })
  const handle = await zombie.start(hf, undefined)
  await hf.worker([zombie]).start()
  await isInside.promise
  await lose(shop, handle.id)
  mayCommit.resolve()
  const error = await hasEnded.promise
  expect(await effects()).toEqual([])
  expect(error).toBeInstanceOf(Error)
})
