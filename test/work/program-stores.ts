/** Opens the stores of random programs. Used by both the tests and their child processes. */

import { holdfast } from 'holdfast'
import { createTwoPhase } from 'holdfast/two-phase'
import type { ProgramStores } from './program.ts'

/** Each connection string is an argument for `holdfast`. */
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
  const open = (address: string) =>
    isPostgres(address)
      ? holdfast(`${address}?idle_in_transaction_session_timeout=2000`, { maxConnections: 8 })
      : holdfast(address, { synchronous: canPrepare ? 'full' : 'normal' })
  const [own, other] = [open(at.own), open(at.other)]
  const recovery = { intervalMs: 200, inDoubtTimeoutMs: 2_000 }
  return {
    own,
    other,
    twoPhase: canPrepare ? createTwoPhase(own, { own, other }, { recovery }) : undefined,
    async close() {
      await own.close()
      await other.close()
    },
  }
}
