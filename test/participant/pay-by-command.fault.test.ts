/** @module-tag slow */
import { randomBytes } from 'node:crypto'
import { expect, it } from 'vitest'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { endLeases } from '#support/leases'
import { startFixture } from '#support/process'
import { describeWith, natsServer } from '#support/servers'

const KINDS = [
  { card: 'good', dish: 'soup', outcome: 'paid', ledger: [650] },
  { card: 'empty', dish: 'soup', outcome: 'declined', ledger: undefined },
  { card: 'good', dish: 'pie', outcome: 'sold_out', ledger: [650, -650] },
]
const ORDERS = KINDS.flatMap((kind) =>
  Array.from({ length: 20 }, (_, n) => ({ ...kind, id: `${kind.outcome}-${n}` })),
)

/** Each process of a service dies at the next of these points. */
const CRASHES = {
  bank: [
    'participant.refused=kill@2',
    'participant.worked=kill@3',
    'inbox.consume.committed=kill@5',
    'inbox.handle.worked=kill@5',
  ],
  shop: ['inbox.consume.committed=kill@3', 'work.compensated=kill@2', 'inbox.handle.worked=kill@3'],
}

describeWith(await natsServer(), 'a saga that pays by command over NATS', (url) => {
  it('charges and refunds exactly once while both services are killed and messages are duplicated', async () => {
    await using shop = await freshHoldfast('postgres')
    await using bank = await freshHoldfast('postgres')
    await bank.query('create table ledger (id text, cents integer, n serial)')
    const checkout = shop.hf.saga('checkout', async (_s, _order: object) => 'run by the other process')
    const handles = await Promise.all(
      ORDERS.map(({ id, card, dish }) => checkout.start(shop.hf, { id, card, dish }, { id })),
    )

    const suffix = randomBytes(4).toString('hex')
    async function runWithCrashes(role: keyof typeof CRASHES, db: FreshHoldfast) {
      const start = (HOLDFAST_FAILPOINTS = '') =>
        startFixture(new URL('paying-service.ts', import.meta.url), {
          args: [role, db.url, url, suffix],
          env: { HOLDFAST_FAILPOINTS },
        })
      for (const crash of CRASHES[role]) {
        const service = start(crash)
        expect(await service.exited, service.stderr()).toMatchObject({ signal: 'SIGKILL' })
        await endLeases(db.hf)
      }
      return start()
    }
    const services = await Promise.all([runWithCrashes('bank', bank), runWithCrashes('shop', shop)])

    const outcomes = await Promise.all(
      handles.map((handle) => handle.result().catch((error) => error.details.error.reason)),
    )
    expect(outcomes).toEqual(ORDERS.map(({ outcome }) => outcome))
    // Each original follows its copy, so the bank has finished once its inbox has the 60 charges and 40 refunds.
    const originals = `select id from holdfast.holdfast_idempotency_record where scope = 'inbox/bank' and id like '%/charge:%'`
    await expect.poll(() => bank.query(originals), { interval: 200 }).toHaveLength(100)
    for (const service of services) await service.kill()

    const rows = await bank.query('select id, array_agg(cents order by n) as entries from ledger group by id')
    expect(Object.fromEntries(rows.map(({ id, entries }) => [id, entries]))).toEqual(
      Object.fromEntries(ORDERS.map(({ id, ledger }) => [id, ledger])),
    )
    for (const db of [shop, bank])
      expect(await db.query('select error from holdfast.holdfast_dead_letter')).toEqual([])
  })
})
