/** The `isolation` option of a saga's steps. */
import { HoldfastError, type OwnTransaction, type SagaContext, silentLog } from 'holdfast'
import { sagaStep } from 'holdfast/http'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'

type Phase = (tx: OwnTransaction) => Promise<void>

let home: FreshHoldfast
let other: FreshHoldfast
beforeAll(async () => {
  home = await freshHoldfast('postgres', { log: silentLog })
  other = await freshHoldfast('postgres', { log: silentLog })
  for (const db of [home, other]) await db.query('create table booking (room text)')
})
afterAll(async () => {
  for (const db of [home, other]) await db[Symbol.asyncDispose]()
})

const steps = {
  local: (s, work, isolation) => s.transaction('book', work, { isolation, compensate: work }),
  on: (s, work, isolation) => s.transaction('book', work, { isolation, compensate: work, on: other.hf }),
  sagaStep(s, work, isolation) {
    const route = sagaStep(other.hf, { isolation, do: work, compensate: work })
    return s.http('book', {
      url: 'http://rooms/book',
      compensate: true,
      fetch: (url, init) => route(new Request(url, init)),
    })
  },
} satisfies Record<string, (s: SagaContext, work: Phase, isolation?: 'serializable') => Promise<unknown>>

async function run(name: string, code: (s: SagaContext) => Promise<unknown>, times = 1) {
  const saga = home.hf.saga(name, code)
  const worker = home.hf.worker([saga])
  await worker.start()
  await Promise.all(Array.from({ length: times }, () => saga.run(undefined))).finally(() => worker.stop())
}

describe.each(Object.entries(steps))('%s', (room, step) => {
  it('books a room once if six serializable steps find it free', async () => {
    const bookings = `select room from booking where room = '${room}'`
    let reads = 0
    async function book(tx: OwnTransaction): Promise<void> {
      if ((await tx.query(bookings)).length > 0) return
      reads++
      await until(() => reads >= 2)
      await tx.query('insert into booking values ($1)', [room])
    }
    await run(room, (s) => step(s, book, 'serializable'), 6)
    expect(await (room === 'local' ? home : other).query(bookings)).toHaveLength(1)
  })

  it.each([
    ['serializable', 'serializable'],
    [undefined, 'read committed'],
  ] as const)('applies the level %s to the step and its compensation', async (isolation, level) => {
    const seen: unknown[] = []
    const note: Phase = async (tx) => void seen.push(...(await tx.query('show transaction_isolation')))
    const failed = run(`${room}-${isolation}`, async (s) => {
      await step(s, note, isolation)
      await s.step('pay', () => Promise.reject(new HoldfastError('STEP_REFUSED', { reason: 'declined' })))
    })
    await expect(failed).rejects.toThrow('declined')
    expect(seen).toEqual([{ transaction_isolation: level }, { transaction_isolation: level }])
  })

  it('rejects an unknown level', async () => {
    const failed = run(`${room}-unknown`, (s) => step(s, async () => {}, 'snapshot' as never))
    await expect(failed).rejects.toThrow(/isolation must be/)
  })
})
