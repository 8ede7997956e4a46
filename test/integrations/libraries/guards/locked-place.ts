import { createLocks } from 'holdfast/lock'
import { afterAll, beforeAll } from 'vitest'
import type { Foreign } from '#support/foreign'
import { inEmptyContext } from '../../../../src/core/diagnostics/async-context.ts'
import { type Connected, connect, createTables, freshPlace, type Setup } from '../setups.ts'

type Locks = ReturnType<typeof createLocks>

/** Drizzle, Prisma 8 and Sequelize wrap the errors of their driver. */
export const codeOf = (error: Foreign): unknown =>
  [error, error.parent, error.cause].find((one) => one?.outcome !== undefined)?.code ?? error

/** Gives the enclosing `describe` a database with locks. `onReady` runs before its first test. */
export function useLockedPlace(setup: Setup, onReady: (on: Connected, locks: Locks) => void) {
  let place: Awaited<ReturnType<typeof freshPlace>>
  let on: Connected
  let locks: Locks
  let ids = 0

  beforeAll(async () => {
    place = await freshPlace(setup)
    on = await connect(setup, place.at, 4)
    await createTables(on)
    locks = createLocks(on.hf)
    onReady(on, locks)
  })
  afterAll(async () => {
    await on[Symbol.asyncDispose]()
    await place[Symbol.asyncDispose]()
  })

  return {
    insert: (tx: Foreign) => on.db.insert(tx, ++ids),
    nextId: () => ++ids,
    count: async () => (await on.read('select 1 as one from item')).length,
    /** Lets another holder take the lock over, which records its token. */
    replace: (name: string) =>
      inEmptyContext(async () => {
        await locks.forceRelease(name)
        await locks.withLock(name, () => {})
      }),
  }
}
