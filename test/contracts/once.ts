/** What `once` guarantees in every language. Two callers share one database, with the table `debit`. */
import { randomUUID } from 'node:crypto'
import { ALL_CALLERS, type Holdfast, type OwnTransaction } from 'holdfast'
import { beforeEach, describe, expect, it } from 'vitest'

/** Calls `once` with work that inserts a debit, and then returns `result` or fails. */
export type OnceCaller = (
  request: { idempotencyKey: string; scope?: string; input?: unknown },
  result?: unknown,
  fails?: boolean,
) => Promise<unknown>

export function onceIn(hf: Holdfast<OwnTransaction>): OnceCaller {
  return (request, result = null, fails = false) =>
    hf.once({ scope: ALL_CALLERS, ...request }, async (tx) => {
      await tx.execute("insert into debit values ('seat')")
      if (fails) throw new Error('the seat is held')
      return result
    })
}

export function describeOnceContract(
  name: string,
  fixture: () => { callers: [OnceCaller, OnceCaller]; debits(): Promise<number> },
): void {
  describe(name, () => {
    const first: OnceCaller = (...args) => fixture().callers[0](...args)
    const second: OnceCaller = (...args) => fixture().callers[1](...args)
    const debits = async () => (await fixture().debits()) - before
    let [key, before] = ['', 0]
    beforeEach(async () => {
      key = randomUUID()
      before = await fixture().debits()
    })

    it.each([
      { value: null },
      { value: [0.1, -1.5e-7, 1e-6, 0.00001, 1e21, 1.25e300, 2 ** 53 - 1, true] },
      { value: { '\uffff': ' \n"\u2028\u001f\u007f', '😀': 'é', 10: 1, 9: 2 } },
      { value: { $holdfast: 'Object', value: [['a', { $holdfast: 'reference', value: 0 }]] } },
    ])(
      'recognizes a repeated call and returns the stored result, with $value as input and result',
      async ({ value }) => {
        expect(await first({ idempotencyKey: key, input: value }, value)).toEqual(value)
        expect(await second({ idempotencyKey: key, input: value }, 'again')).toEqual(value)
        expect(await debits()).toBe(1)
      },
    )

    it('rejects the key with another input, and ignores the order of object keys', async () => {
      await first({ idempotencyKey: key, input: { seats: 2, row: 'a' } })
      await second({ idempotencyKey: key, input: { row: 'a', seats: 2 } })
      for (const input of [{ seats: '2', row: 'a' }, undefined])
        await expect(second({ idempotencyKey: key, input })).rejects.toMatchObject({
          code: 'IDEMPOTENCY_KEY_REUSED',
        })
      expect(await debits()).toBe(1)
    })

    it('rejects a scope that is missing or empty', async () => {
      for (const scope of [null as never, ''])
        await expect(first({ scope, idempotencyKey: key })).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
      expect(await debits()).toBe(0)
    })

    it('keeps the keys of two scopes apart', async () => {
      await first({ scope: 'ada', idempotencyKey: key }, 'for ada')
      expect(await second({ scope: 'bob', idempotencyKey: key }, 'for bob')).toBe('for bob')
      expect(await second({ scope: 'ada', idempotencyKey: key }, 'again')).toBe('for ada')
    })

    it('commits one debit if the caller catches the error of the first attempt', async () => {
      await expect(first({ idempotencyKey: key }, 1, true)).rejects.toMatchObject({
        message: 'the seat is held',
      })
      expect([
        await second({ idempotencyKey: key }, 2),
        await first({ idempotencyKey: key }, 3),
        await debits(),
      ]).toEqual([2, 2, 1])
    })

    it('runs the work once for concurrent calls', async () => {
      const calls = [1, 2, 3].flatMap((n) => [
        first({ idempotencyKey: key }, n),
        second({ idempotencyKey: key }, -n),
      ])
      expect(new Set(await Promise.all(calls)).size).toBe(1)
      expect(await debits()).toBe(1)
    })
  })
}
