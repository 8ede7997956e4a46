import * as v from 'valibot'
import { throwIfAborted } from '../core/abort.ts'
import { type Check, checkArguments, show } from '../core/arguments.ts'
import { HoldfastError, isHoldfastError } from '../core/errors.ts'
import { abortSignal, ageMs, resolveOptions } from '../core/option-schemas.ts'
import { isStore } from './arguments.ts'
import { sql } from './sql.ts'
import type { Store } from './store.ts'
import type { Flush } from './transaction.ts'

const COLUMNS = [
  { name: 'id', type: 'text' },
  { name: 'decision', type: 'text' },
  { name: 'decided_at_ms', type: 'bigint' },
] as const

/**
 * The witness is the last row of the transaction. Commit and "it never will" compete for its primary key, so asking
 * afterwards decides as well as reports: there is no moment in which the answer can still change.
 */
export const writeWitness: Flush<string> = async (tx, transactionIds) =>
  tx.store.dialect.insertRows(
    tx.store.table('witness'),
    COLUMNS,
    transactionIds.map((id) => [id, 'applied', tx.store.clock.now()]),
  )

/**
 * Inserts the opposite decision under the same key. While the lost transaction is still open at the server, the insert
 * waits for it (unique key); if ours is stored, the lost one can only fail on that key.
 */
export async function resolveWitness(
  store: Store,
  error: HoldfastError<'COMMIT_UNKNOWN'>,
  windowMs: number,
): Promise<'applied' | 'not-applied'> {
  checkArguments('resolve', isUnknownCommit(error))
  const { transactionId, witnessed, atMs } = error.details
  if (!witnessed) {
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'resolve',
      problems: ['the transaction wrote no witness row; run it with { witness: true }'],
    })
  }
  // Half of the window, since clocks of processes differ.
  if (store.clock.now() - atMs > windowMs / 2) throw new HoldfastError('WITNESS_EXPIRED', { transactionId })
  return store.transaction(async (tx) => {
    const inserted = await tx.execute(
      store.dialect.insertRows(
        store.table('witness'),
        COLUMNS,
        [[transactionId, 'not-applied', store.clock.now()]],
        { onConflict: 'ignore' },
      ),
    )
    if (inserted === 1) return 'not-applied'
    const [row] = await tx.query<{ decision: 'applied' | 'not-applied' }>(
      sql`select decision from ${store.table('witness')} where id = ${transactionId}`,
    )
    if (row === undefined)
      throw new HoldfastError(
        'STORE_UNAVAILABLE',
        { reason: 'the witness row was removed while it was read' },
        { outcome: 'unknown' },
      )
    return row.decision
  })
}

function isUnknownCommit(error: unknown): Check {
  return (
    (isHoldfastError(error) && error.code === 'COMMIT_UNKNOWN') ||
    `the error must be the COMMIT_UNKNOWN error of the transaction, got ${show(error)}`
  )
}

const PruneWitnessesOptions = v.object({ olderThanMs: ageMs, signal: v.optional(abortSignal) })
export type PruneWitnessesOptions = v.InferInput<typeof PruneWitnessesOptions>

/**
 * Deletes witnesses older than `olderThanMs` by the clock of this process, in transactions of 1,000 rows. Returns the
 * number of deleted rows. Stores that write witnesses do this themselves with their `witnessWindowMs`; call it for
 * processes that end too soon for that.
 *
 * Without its witness a committed transaction looks like one that was not applied. Therefore keep witnesses at least
 * twice as long as it may take until `resolve` is called.
 */
export async function pruneWitnesses(store: Store, options: PruneWitnessesOptions): Promise<number> {
  checkArguments('pruneWitnesses', isStore(store))
  const { olderThanMs, signal } = resolveOptions('pruneWitnesses', PruneWitnessesOptions, options)
  const before = Math.floor(store.clock.now() - olderThanMs)
  for (let removed = 0; ; ) {
    throwIfAborted(signal)
    const some = await pruneSome(store, before, signal)
    removed += some
    if (some < PRUNE_ROWS) return removed
  }
}

const PRUNE_ROWS = 1_000

/** Processes that prune at the same time lock the rows in one order, and find what another one left. */
function pruneSome(store: Store, beforeMs: number, signal: AbortSignal | undefined): Promise<number> {
  const table = store.table('witness')
  const old = sql`select id from ${table} where decided_at_ms < ${beforeMs} order by decided_at_ms, id limit ${PRUNE_ROWS}`
  const lock = store.dialect.skipLocked ? store.dialect.forUpdate({ skipLocked: true }) : sql``
  return store.transaction((tx) => tx.execute(sql`delete from ${table} where id in (${old}${lock})`), {
    isolation: 'read-committed',
    ...(signal && { signal }),
  })
}
