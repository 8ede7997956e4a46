import { mergeable, observedRemoveMap, observedRemoveSet, pnCounter } from 'holdfast/replica'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { type GoBack, keepState } from '#support/go-back'
import { SEED } from '#support/random/cases'
import { seededRandom } from '../../../src/api/testing/index.ts'
import { openMember } from './http-member.ts'

const members = ['office', 'shop', 'kiosk']
const set = observedRemoveSet<string>()
const map = observedRemoveMap(pnCounter)
const union = mergeable<string[]>({
  kind: 'union',
  empty: [],
  merge: (a, b) => [...new Set([...a, ...b])].sort(),
})

/** Each member's schema requires a field that the others do not write. */
function open(id: string) {
  const order = { merge: 'last-writer-wins', schema: z.object({ [id]: z.coerce.date() }) } as const
  const collections = {
    counter: { merge: pnCounter },
    set: { merge: set },
    map: { merge: map },
    union: { merge: union },
    order,
  }
  return openMember('sqlite', { id, members, collections })
}
type Member = Awaited<ReturnType<typeof open>>

/** Records one sale in every kind of value. */
function sell({ hf, replica, id }: Member, dish: string, name = id) {
  return hf.transaction(async (tx) => {
    const count = (sum = pnCounter.empty) => pnCounter.add(sum, name, 1)
    await replica.update(tx, 'counter', 'k', count)
    await replica.update(tx, 'map', 'k', (all = map.empty) => map.update(all, name, dish, count))
    await replica.update(tx, 'set', 'k', (all = set.empty) => set.add(all, name, dish))
    await replica.put(tx, 'union', 'k', [dish])
    await replica.put(tx, 'order', `${id}/${dish}`, { [id]: new Date() })
  })
}

/** `dishes` comes from a ledger outside the stores. */
async function expectSales({ replica }: Member, seller: string, dishes: readonly string[]) {
  const counter = (await replica.get('counter', 'k')).value ?? pnCounter.empty
  expect(counter.ups.get(seller) ?? 0).toBe(dishes.length)
  for (const dish of new Set(dishes)) {
    const sold = map.get((await replica.get('map', 'k')).value ?? map.empty, dish)
    expect(sold?.ups.get(seller), dish).toBe(dishes.filter((one) => one === dish).length)
    expect(set.elements((await replica.get('set', 'k')).value ?? set.empty)).toContain(dish)
    expect((await replica.get('union', 'k')).value).toContain(dish)
  }
}

it.each([
  { name: 'shop-restored', later: [] },
  { name: 'shop', later: [] },
  { name: 'shop', later: ['cake'] },
])(
  'a restored member that writes as $name erases no write of another member (then $later)',
  async ({ name, later }) => {
    const [office, shop] = [await open('office'), await open('shop')]
    await sell(shop, 'soup')
    const goBack = await keepState(shop.url)
    await office.pull(shop)
    await sell(office, 'soup')
    await shop.pull(office)
    await sell(shop, 'soup')
    await office.pull(shop)
    for (const dish of later) await sell(office, dish)
    await goBack()
    for (const dish of ['tea', 'tea']) await sell(shop, dish, name)
    await office.pull(shop)
    await shop.pull(office)
    for (const member of [office, shop]) await expectSales(member, 'office', ['soup', ...later])
  },
)

const operations = Number(process.env.HOLDFAST_REPLICA_OPERATIONS ?? 3_000) / 10

it(`members with different schemas keep their writes through random restores (HOLDFAST_TEST_SEED=${SEED})`, async () => {
  const random = seededRandom(SEED)
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)] as T
  const [office, kiosk, shop] = [await open('office'), await open('kiosk'), await open('shop')]
  const all = [office, kiosk, shop]
  const ledger = new Map<Member, string[]>([
    [office, []],
    [kiosk, []],
  ])
  const backups: GoBack[] = [await keepState(shop.url)]
  for (let n = 0; n < operations; n++) {
    const [member, choice] = [pick(all), random()]
    if (choice < 0.5) {
      const dish = pick(['soup', 'tea', `special ${Math.floor(n / 30)}`])
      await sell(member, dish)
      ledger.get(member)?.push(dish)
    } else if (choice < 0.88) {
      await member.pull(pick(all.filter((other) => other !== member)))
      const sold = ledger.get(member)
      if (sold !== undefined) await expectSales(member, member.id, sold)
    } else if (choice < 0.93) backups.push(await keepState(shop.url))
    else await pick(backups.slice(-2))()
  }
  for (const other of [kiosk, shop]) await office.pull(other)
  for (const other of [kiosk, shop]) await other.pull(office)
  const dump = ({ query }: Member) =>
    query('select collection, record_key, vector, siblings from holdfast_replica_record order by 1, 2')
  for (const member of all) {
    expect(await dump(member)).toEqual(await dump(office))
    for (const [seller, dishes] of ledger) {
      await expectSales(member, seller.id, dishes)
      const { records } = await member.replica.list('order', { prefix: seller.id, limit: 1_000 })
      expect(records.map(({ key, error }) => [key, error === undefined])).toEqual(
        [...new Set(dishes)].sort().map((dish) => [`${seller.id}/${dish}`, seller === member]),
      )
    }
  }
})
