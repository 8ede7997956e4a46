/** Tests which values sagas and steps accept as inputs and results. */

import { sql } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { inThisRun } from '#support/stores'
import { operate } from '../operator/operate.ts'
import { effectsOf, startWorker, stores } from '../stores.ts'

const unreadable = {
  get id(): never {
    throw new Error('the session is closed')
  },
}

/** The values that cannot be stored, each with a pattern for the expected error message. */
const BAD: readonly (readonly [what: string, value: unknown, pattern: RegExp])[] = [
  ['a getter that throws', unreadable, /threw an error when it was read/],
  ['17 MB', 'x'.repeat(17_000_000), /bytes/],
]

describe.each(inThisRun(stores))('values on $name', ({ open }) => {
  it('a step with an invalid input does not run', async () => {
    await using opened = await open()
    const { hf } = opened
    let ran = 0
    const job = hf.saga('job', async (s, i: number) => {
      await s.transaction(
        'before',
        (tx) => tx.execute(sql`insert into effects values (${s.sagaId}, 'done')`),
        {
          compensate: (tx) => tx.execute(sql`insert into effects values (${s.sagaId}, 'undone')`),
        },
      )
      await s.step('step', BAD[i]?.[1], () => (ran += 1))
    })
    await using _worker = await startWorker(hf, [job])
    for (const [i, [what, , pattern]] of BAD.entries()) {
      await expect(job.run(i, { id: what }), what).rejects.toThrow(pattern)
      expect(await effectsOf(hf, what), what).toEqual(['done', 'undone'])
    }
    expect(ran).toBe(0)
  })

  it('a transaction with an invalid result is rolled back', async () => {
    await using opened = await open()
    const { hf } = opened
    const { hf: other } = await opened.second()
    const job = hf.saga('job', async (s, [i, where]: [number, 'own' | 'other']) => {
      await s.transaction(
        'bad',
        async (tx) => {
          await tx.execute(sql`insert into effects values (${s.sagaId}, 'half')`)
          return BAD[i]?.[1]
        },
        { on: where === 'own' ? hf : other },
      )
    })
    await using _worker = await startWorker(hf, [job])
    for (const [i, [what, , pattern]] of BAD.entries()) {
      for (const where of ['own', 'other'] as const) {
        const id = `${what} ${where}`
        await expect(job.run([i, where], { id }), id).rejects.toThrow(pattern)
        expect([...(await effectsOf(hf, id)), ...(await effectsOf(other, id))], id).toEqual([])
      }
    }
  })

  it('a step whose result cannot be stored is not compensated, and waits for an operator', async () => {
    await using opened = await open()
    const { hf } = opened
    let compensations = 0
    let isFixed = false
    const job = hf.saga('job', async (s, i: number) => {
      await s.step('charge', () => (isFixed ? 1 : BAD[i]?.[1]), { compensate: () => (compensations += 1) })
    })
    await using _worker = await startWorker(hf, [job])
    for (const [i, [id, , pattern]] of BAD.entries()) {
      isFixed = false
      await expect(job.run(i, { id })).rejects.toMatchObject({
        code: 'WORK_STUCK',
        message: expect.stringMatching(pattern),
      })
      isFixed = true
      await operate(hf, { action: 'work.retry', filter: { ids: [id] }, acceptRepeats: ['charge'] })
      await job.get(id).result()
    }
    expect(compensations).toBe(0)
  })

  it('a saga with an invalid output compensates', async () => {
    await using opened = await open()
    const { hf } = opened
    const undone: string[] = []
    const job = hf.saga('job', async (s, i: number) => {
      await s.step('step', () => {}, { compensate: () => void undone.push(s.sagaId) })
      return BAD[i]?.[1]
    })
    await using _worker = await startWorker(hf, [job])
    const expected: string[] = []
    for (const [i, [what, , pattern]] of BAD.entries()) {
      await expect(job.run(i, { id: what }), what).rejects.toThrow(pattern)
      expected.push(what)
    }
    expect(undone).toEqual(expected)
  })

  it('undefined is a valid value, and undefined properties are omitted', async () => {
    await using opened = await open()
    const { hf } = opened
    const seen: unknown[] = []
    const job = hf.saga('job', async (s, input: unknown) => {
      const nothing = await s.step('nothing', () => undefined)
      const part = await s.step('part', input, () => ({ a: undefined, b: [1, null] }))
      seen.push([input, nothing, part])
    })
    await using _worker = await startWorker(hf, [job], { alwaysReplay: true })
    expect(await job.run({ c: undefined, d: 'x' })).toBeUndefined()
    expect(seen.at(-1)).toEqual([{ d: 'x' }, undefined, { b: [1, null] }])
    expect(Object.keys((seen.at(-1) as [object, unknown, object])[2])).toEqual(['b'])
  })

  it('repeated starts and replays ignore the order of properties in an input', async () => {
    await using opened = await open()
    const { hf } = opened
    const orders = [
      { a: 1, b: [{ c: 2, d: 3 }] },
      { b: [{ d: 3, c: 2 }], a: 1 },
    ]
    let runs = 0
    const job = hf.saga('job', async (s, _: unknown) => {
      const declared = orders[runs++ % 2]
      await s.step('step', declared, () => {})
      await s.step('after', () => {})
      return 'done'
    })
    await using _worker = await startWorker(hf, [job], { alwaysReplay: true })
    for (const input of orders) expect(await job.run(input, { id: 'one' })).toBe('done')
    expect(runs).toBeGreaterThan(1)
    const other = job.start(hf, { a: 1, b: [{ c: 3, d: 2 }] }, { id: 'one' })
    await expect(other).rejects.toMatchObject({ code: 'WORK_ID_TAKEN' })
  })
})
