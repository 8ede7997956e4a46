import { afterAll, beforeAll, expect, it } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { migrations } from '../../../src/migrations/index.ts'
import { acquireAll, acquireLease } from '../../../src/primitives/lease/acquire.ts'
import { uniqueOwner } from '../../../src/primitives/lease/owner.ts'
import { raiseEpoch } from '../../../src/primitives/lease/raise-epoch.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import type { Store } from '../../../src/store/store.ts'

let db: FreshPool
let store: Store
beforeAll(async () => {
  db = await freshPool()
  store = postgres(db.pool)
  await migrate(store, migrations)
})
afterAll(() => db.drop())

it('returns leases sorted by name, whatever the order of the rows', async () => {
  const options = { scope: 's', owner: uniqueOwner('ann'), ttlMs: 60_000 }
  for (const name of ['c', 'b', 'a']) await acquireLease(store, { ...options, name })
  await db.pool.query('vacuum analyze holdfast_lease')
  const names = ['b', 'c', 'a']
  const leases = await acquireAll(store, { ...options, names, timeoutMs: 60_000, skipLocked: true })
  expect(leases.map(({ name }) => name)).toEqual(['a', 'b', 'c'])
})

it('a lease expires at most one ttlMs late if the clock of the store was set back', async () => {
  const options = { scope: 'ahead', name: 'a', ttlMs: 60_000 }
  const moveEnd = (ms: number) =>
    db.pool.query(`update holdfast_lease set until_ms = until_ms + ${ms} where scope = 'ahead'`)
  await acquireLease(store, { ...options, owner: 'ann' })
  await moveEnd(3_600_000)
  expect(await acquireLease(store, { ...options, owner: 'bob' })).toBeUndefined()
  await moveEnd(-60_001)
  expect(await acquireLease(store, { ...options, owner: 'bob' })).toMatchObject({ epoch: 2n })
})

it('raiseEpoch releases the lease, so that the next holder gets a higher epoch', async () => {
  const options = { scope: 'raised', name: 'a', ttlMs: 60_000 }
  const [ann, bob] = [uniqueOwner('ann'), uniqueOwner('bob')]
  const first = await acquireLease(store, { ...options, owner: ann })
  if (first === undefined) throw new Error('could not acquire a free lease')
  expect(await raiseEpoch(store, first, 7n)).toBe(true)
  expect(await acquireLease(store, { ...options, owner: bob })).toMatchObject({ epoch: 8n })
  // The former holder cannot disturb the new one.
  expect(await raiseEpoch(store, first, 20n)).toBe(false)
  expect(await acquireLease(store, { ...options, owner: bob })).toMatchObject({ epoch: 8n })
})
