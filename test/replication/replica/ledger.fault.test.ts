/**
 * Two shops call their office, which cannot call them. Each member has two clients, and is restored at
 * random. A ledger outside the stores tracks the accepted operations that each member must know. It uses no
 * vectors or counts.
 */

import { mergeable, observedRemoveSet, pnCounter } from 'holdfast/replica'
import { expect, it } from 'vitest'
import { type GoBack, keepState } from '#support/go-back'
import { SEED } from '#support/random/cases'
import type { StoreKind } from '#support/stores'
import { seededRandom } from '../../../src/api/testing/index.ts'
import { openMember } from './http-member.ts'

const set = observedRemoveSet<number>()
const union = mergeable<number[]>({
  kind: 'union',
  empty: [],
  merge: (a, b) => sorted(new Set([...a, ...b])),
})
const collections = {
  likes: { merge: pnCounter },
  carts: { merge: set },
  union: { merge: union },
}
const KEYS = ['soup', 'tea']

/** An addition of `amount` to all three values, or the removal of all elements from the set `key`. */
interface Operation {
  readonly amount: number
  /** Undefined if only the counter was changed. */
  readonly key?: string
  /** The additions under the key that the operation has removed. */
  readonly removed: readonly Operation[]
}

async function open(kind: StoreKind, id: string) {
  const member = await openMember(kind, { id, members: ['office', 'north', 'south'], collections })
  return { ...member, known: new Set<Operation>(), backup: undefined as Backup | undefined }
}
type Member = Awaited<ReturnType<typeof open>>
type Backup = { readonly goBack: GoBack; readonly known: ReadonlySet<Operation> }

const sorted = (amounts: Iterable<number>) => [...amounts].sort((a, b) => a - b)
const sum = (amounts: readonly number[]) => BigInt(amounts.reduce((a, b) => a + b, 0))

function liveUnder({ known }: Member, key: string): Operation[] {
  const removed = new Set([...known].flatMap((operation) => operation.removed))
  return [...known].filter(
    (operation) => operation.key === key && operation.amount > 0 && !removed.has(operation),
  )
}
const amountsUnder = (member: Member, key: string) =>
  sorted(liveUnder(member, key).map(({ amount }) => amount))

async function add(member: Member, key: string, amount: number): Promise<void> {
  const { hf, replica } = member
  await hf.transaction(async (tx) => {
    await replica.update(tx, 'likes', 'k', (likes, writer) => pnCounter.add(likes, writer, amount))
    await replica.update(tx, 'union', 'k', (all) => [...all, amount])
    await replica.update(tx, 'carts', key, (cart, writer) => set.add(cart, writer, amount))
  })
  member.known.add({ amount, key, removed: [] })
}

async function remove(member: Member, key: string): Promise<void> {
  await member.replica.update(member.hf, 'carts', key, (cart, writer) =>
    set.elements(cart).reduce((rest, amount) => set.remove(rest, writer, amount), cart),
  )
  member.known.add({ amount: 0, key, removed: liveUnder(member, key) })
}

/**
 * Both clients read the counter, and then write it back. A write may be rejected, but counts if it is accepted.
 */
async function readAndWriteBack(member: Member, amount: number): Promise<void> {
  const { hf, replica } = member
  const { value = pnCounter.empty } = await replica.get('likes', 'k')
  const changed = pnCounter.add(value, member.id, amount)
  const writes = [
    member.put('likes', 'k', changed),
    hf.transaction((tx) => replica.update(tx, 'likes', 'k', () => changed)),
  ]
  for (const write of await Promise.allSettled(writes)) {
    if (write.status === 'fulfilled') member.known.add({ amount, removed: [] })
    else expect(write.reason).toMatchObject({ code: 'CONFIG_INVALID' })
  }
}

async function check(member: Member): Promise<void> {
  const { replica, id, known } = member
  const { value: likes = pnCounter.empty } = await replica.get('likes', 'k')
  const { value: amounts = [] } = await replica.get('union', 'k')
  expect(pnCounter.total(likes), `the counter of ${id}`).toBe(sum([...known].map(({ amount }) => amount)))
  expect(amounts, `the union of ${id}`).toEqual(
    sorted([...known].flatMap(({ key, amount }) => (key && amount ? [amount] : []))),
  )
  for (const key of KEYS) {
    const { value: cart = set.empty } = await replica.get('carts', key)
    expect(sorted(set.elements(cart)), `the set of ${id}`).toEqual(amountsUnder(member, key))
  }
}

async function exchange(shop: Member, office: Member): Promise<void> {
  await shop.pull(office)
  shop.known = new Set([...shop.known, ...office.known])
  office.known = new Set(shop.known)
  for (const member of [shop, office]) await check(member)
}

/** Takes a backup, or restores it. Returns the number of operations that the member has lost. */
async function backUpOrRestore(member: Member): Promise<number> {
  const { backup, known } = member
  member.backup = backup ? undefined : { goBack: await keepState(member.url), known: new Set(known) }
  await backup?.goBack()
  member.known = new Set(backup?.known ?? known)
  // PostgreSQL has closed the connections.
  await expect.poll(() => member.replica.status().then(Boolean, () => false), { timeout: 60_000 }).toBe(true)
  return known.size - member.known.size
}

const steps = Number(process.env.HOLDFAST_REPLICA_OPERATIONS ?? 3_000) / 12

it(`replicas lose no accepted change despite restores from backups and one-way connections (HOLDFAST_TEST_SEED=${SEED})`, async () => {
  const random = seededRandom(SEED)
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)] as T
  const office = await open('postgres', 'office')
  const shops = [await open('sqlite', 'north'), await open('sqlite', 'south')]
  let lost = 0
  for (let step = 1; step <= steps; step++) {
    const [member, key, choice] = [pick([office, ...shops]), pick(KEYS), random()]
    if (choice < 0.4) await Promise.all([add(member, key, 2 * step), add(member, key, 2 * step + 1)])
    else if (choice < 0.52) await remove(member, key)
    else if (choice < 0.57) await readAndWriteBack(member, step)
    else if (choice < 0.88) await exchange(pick(shops), office)
    else lost += await backUpOrRestore(member)
  }
  for (const shop of [...shops, ...shops]) await exchange(shop, office)
  expect(lost).toBeGreaterThan(0)
  for (const shop of shops)
    for (const name of Object.keys(collections) as (keyof typeof collections)[])
      for (const key of name === 'carts' ? KEYS : ['k'])
        expect(await shop.replica.get(name, key)).toEqual(await office.replica.get(name, key))
})
