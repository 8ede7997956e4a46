/** Opens the stores of random programs. Used by both the tests and their child processes. */

import { twoPhaseOn } from '#support/on-store'
import { openStoreAt } from '#support/store-at'
import type { ProgramStores } from './program.ts'

/** Each address is an SQLite file path or a PostgreSQL URL. */
export interface ProgramAddresses {
  readonly own: string
  readonly other: string
}

export const isPostgres = (at: string): boolean => at.startsWith('postgres')

/**
 * Opens the stores. The journal's store also holds the decisions of two-phase commits. It therefore never has
 * to prepare a transaction, and can be SQLite.
 */
export function openPrograms(at: ProgramAddresses): ProgramStores & { close(): Promise<void> } {
  const canPrepare = isPostgres(at.other)
  const open = (place: string) =>
    openStoreAt(place, { max: 8, idle_in_transaction_session_timeout: 2_000 }, canPrepare ? 'full' : 'normal')
  const [ownAt, otherAt] = [open(at.own), open(at.other)]
  const [own, other] = [ownAt.store, otherAt.store]
  return {
    own,
    other,
    twoPhase: canPrepare ? twoPhaseOn(own, { participants: { own, other } }) : undefined,
    async close() {
      await ownAt[Symbol.asyncDispose]()
      await otherAt[Symbol.asyncDispose]()
    },
  }
}
