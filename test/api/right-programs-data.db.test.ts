/** Correct programs that resemble the ones which replicas and erasure refuse. They must run without a further option. */
import { silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { openMember } from '../replication/replica/http-member.ts'

describe('a put without a context', () => {
  const members = ['office', 'shop']
  const merge = 'last-writer-wins'
  const Booking = z.object({ guest: z.string(), dish: z.object({ name: z.string() }).optional() })
  const bob = { guest: 'Bob' }

  it.for<[string, z.ZodType | undefined, object | undefined]>([
    ['creates a record', Booking, undefined],
    ['replaces a record that has only declared fields', Booking, { guest: 'Ada', dish: { name: 'soup' } }],
    [
      'removes the object that has an unknown field',
      Booking,
      { guest: 'Ada', dish: { name: 'soup', hot: true } },
    ],
    ['replaces a record that its schema cannot read', Booking, { guest: 7, phone: '555' }],
    ['has a schema that keeps unknown fields', Booking.loose(), { guest: 'Ada', phone: '555' }],
    ['has no schema', undefined, { guest: 'Ada', phone: '555' }],
  ])('stores exactly its value if it %s', async ([, schema, stored]) => {
    const office = await openMember('sqlite', { id: 'office', members, collections: { table: { merge } } })
    const table = { merge, ...(schema && { schema }) } as const
    const shop = await openMember('sqlite', { id: 'shop', members, collections: { table } })
    if (stored !== undefined) await office.put('table', '7', stored)
    await shop.pull(office)
    await shop.put('table', '7', bob)
    await shop.pull(office)
    expect((await office.replica.get('table', '7')).value).toEqual(bob)
  })
})

describe("an erasure by subject, without a word on the scope of the subject's name,", () => {
  const subject = (customer: string) => customer

  it.for<[string, (hf: FreshHoldfast['hf'], key: string) => Promise<unknown>]>([
    [
      'has a result under its own key, which goes with it',
      (hf, key) => hf.once({ scope: 'ada', idempotencyKey: key }, () => 'address'),
    ],
    [
      'has used once without a result',
      (hf) => hf.once({ scope: 'ada', idempotencyKey: 'welcome' }, () => {}),
    ],
    [
      "has a result in another customer's scope",
      (hf) => hf.once({ scope: 'adam', idempotencyKey: 'note' }, () => 'address'),
    ],
  ])('succeeds if the finished job %s', async ([, call]) => {
    await using db = await freshHoldfast('sqlite', { log: silentLog })
    const { hf } = db
    const label = hf.job('label', (_customer: string, { idempotencyKey }) => call(hf, idempotencyKey), {
      subject,
    })
    await label.start(hf, 'ada', { id: 'label' })
    await hf.worker([label]).drain()
    const report = await createAdmin(hf).run(
      { action: 'data.erase', filter: { subject: 'ada' } },
      { actor: 'ada' },
    )
    expect(report.ids).toEqual(['work label'])
  })
})

it("erases a scope while another customer's job is pending, whose subject function may return undefined", async () => {
  await using db = await freshHoldfast('sqlite')
  const { hf } = db
  const mail = hf.job('mail', (_to: { customer?: string }) => {}, { subject: ({ customer }) => customer })
  for (const input of [{ customer: 'bob' }, {}]) await mail.start(hf, input)
  await hf.once({ scope: 'ada', idempotencyKey: 'note' }, () => 'address')
  const filter = { subject: 'ada', onceScope: 'ada' }
  const report = await createAdmin(hf).run({ action: 'data.erase', filter }, { actor: 'ada' })
  expect(report.ids).toEqual(['1 result of once in the scope ada'])
})
