/** What a definition declares determines its types, and is checked before anything is written. */
import type { SagaContext } from 'holdfast'
import { describe, expect, expectTypeOf, it } from 'vitest'
import { z } from 'zod'
import { storeKinds } from '#support/stores'
import { freshShop } from '../messages/shop.ts'

const signals = {
  approved: z.object({ cents: z.number().transform((cents) => cents / 100) }),
  withdrawn: z.undefined(),
}

describe.each(storeKinds)('declared schemas and types on %s', (kind) => {
  it("start() accepts the schema's input type, and the job receives the transformed value", async () => {
    const { hf } = await freshShop(kind)
    const schema = z.object({
      to: z.string(),
      tries: z.number().default(3),
      at: z.string().transform((text) => new Date(text)),
    })
    const mail = hf.job('mail', ({ tries, at }) => `${tries} ${at.getUTCFullYear()}`, {
      schema,
      key: ({ to }) => to,
    })
    const parent = hf.saga('parent', (s) => s.child('mail', mail, { to: 'ada', at: '2031-01-01' }))
    await hf.worker([mail, parent]).start()
    expect(await mail.run({ to: 'ada', at: '2030-01-01' })).toBe('3 2030')
    expect(await parent.run()).toBe('3 2031')
    // @ts-expect-error the output of the schema is not its input
    await expect(mail.start(hf, { to: 'ada', at: new Date() })).rejects.toMatchObject({
      code: 'PAYLOAD_INVALID',
    })
    // @ts-expect-error this job needs an input
    await expect(mail.start(hf)).rejects.toMatchObject({ code: 'PAYLOAD_INVALID' })
  })

  it('a job without input needs no argument', async () => {
    const { hf } = await freshShop(kind)
    const sweep = hf.job('sweep', () => 'swept')
    const handle = await sweep.start(hf)
    await hf.worker([sweep]).drain()
    expect(await handle.result()).toBe('swept')
    // @ts-expect-error options are no input
    void (() => sweep.start(hf, { delayMs: 1_000 }))
  })

  it('declared signals are typed, checked, and transformed once', async () => {
    const { hf } = await freshShop(kind)
    const rest = (s: SagaContext) => s.sleep('rest', 0)
    const expense = hf.saga(
      'expense',
      async (s) => {
        await rest(s)
        const approval = await s.receive('approved')
        expectTypeOf(approval).toEqualTypeOf<{ cents: number }>()
        await s.receive('withdrawn')
        return approval.cents
      },
      { signals },
    )
    const handle = await expense.start(hf)
    // @ts-expect-error the name is misspelled
    await expect(handle.signal('aproved', { cents: 1 })).rejects.toThrow(
      'no signal "aproved" (known: approved, withdrawn)',
    )
    // @ts-expect-error the payload has another type
    await expect(expense.get(handle.id).signal('approved', { cents: '1' })).rejects.toMatchObject({
      code: 'PAYLOAD_INVALID',
    })
    // @ts-expect-error the payload is missing
    await expect(handle.signal('approved')).rejects.toMatchObject({ code: 'PAYLOAD_INVALID' })
    await handle.signal('approved', { cents: 1_200 })
    await handle.signal('withdrawn')
    await hf.worker([expense]).drain()
    expect(await handle.result()).toBe(12)
  })

  it('a saga does not wait for a signal that it has not declared', async () => {
    const { hf } = await freshShop(kind)
    // @ts-expect-error the name is misspelled
    const expense = hf.saga('expense', (s) => s.receive('aproved'), { signals })
    await hf.worker([expense]).start()
    await expect(expense.run()).rejects.toThrow('no signal "aproved"')
    hf.saga('open', async (s) => expectTypeOf(await s.receive('any')).toBeUnknown())
  })

  it('each event has an idempotency key for each consumer, which its retries share', async () => {
    const { hf, orders } = await freshShop(kind)
    const seen: string[] = []
    const mail = orders.consumer('mail', {
      placed(_tx, _order, { idempotencyKey }) {
        if (seen.push(idempotencyKey) === 1) throw new Error('503')
      },
    })
    const billing = orders.batchConsumer(
      'billing',
      (_tx, events) => void seen.push(...events.map((event) => event.idempotencyKey)),
    )
    await hf.worker([mail, billing]).drain()
    await hf.transaction(async (tx) => {
      for (const n of [1, 2]) await orders.publish(tx, 'placed', { id: 'same key', n })
    })
    await hf.worker([mail]).start()
    await expect.poll(() => seen.length).toBe(3)
    await hf.worker([billing]).drain()
    expect([seen[1], seen.length, new Set(seen).size]).toEqual([seen[0], 5, 4])
  })
})

it.each(["jsonb_build_object('n', 1)", "json_build_object('n', 1)", `'{"n": 1}'`, '$1'])(
  'the SQL function holdfast_start accepts %s as its input',
  async (input) => {
    const { hf } = await freshShop('postgres')
    const job = hf.job('index', ({ n }: { n: number }) => n)
    await hf.transaction((tx) =>
      tx.query(
        `select holdfast.holdfast_start('index', ${input}, id => 'a')`,
        input === '$1' ? ['{"n": 1}'] : [],
      ),
    )
    await hf.worker([job]).drain()
    expect(await job.get('a').result()).toBe(1)
  },
)
