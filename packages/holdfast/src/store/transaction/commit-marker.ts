/**
 * Determines whether a transaction committed, after the reply to COMMIT was lost.
 *
 * In that case, `commit.ts` discards the connection and throws COMMIT_UNKNOWN, without retrying or running
 * hooks. If the transaction used `commitMarker: true`, the application can call `store.resolve(error)`.
 *
 * Such a transaction inserts a commit marker (id, 'applied') just before COMMIT. Reading that row would not
 * be enough: the COMMIT may be delayed in the network and succeed after the read. So `resolve` inserts (id,
 * 'not-applied') instead. The primary key allows only one of the two rows, which makes the result final.
 */
import * as v from 'valibot'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { throwIfAborted } from '../../core/time/abort.ts'
import { type Check, checkArguments, show } from '../../core/validation/arguments.ts'
import { abortSignal, ageMs, resolveOptions } from '../../core/validation/option-schemas.ts'
import { isStore } from '../arguments.ts'
import { sql } from '../sql/sql.ts'
import type { Flush, Store } from '../store.ts'

const COLUMNS = [
  { name: 'id', type: 'text' },
  { name: 'decision', type: 'text' },
  { name: 'decided_at_ms', type: 'bigint' },
] as const

export const writeCommitMarker: Flush<string> = async (tx, transactionIds) =>
  tx.store.dialect.insertRows(
    tx.store.table('commit_marker'),
    COLUMNS,
    transactionIds.map((id) => [id, 'applied', tx.store.clock.now()]),
  )

/**
 * Implements `store.resolve` by inserting a `not-applied` row with the transaction's id. If the insert
 * succeeds, the transaction can no longer commit, because its own row would be a duplicate. If the
 * transaction inserted its row first, this function waits for it to commit or roll back.
 */
export async function resolveCommitMarker(
  store: Store,
  error: HoldfastError<'COMMIT_UNKNOWN'>,
  retentionMs: number,
): Promise<'applied' | 'not-applied'> {
  checkArguments('resolve', isUnknownCommit(error))
  const { transactionId, hasCommitMarker, atMs } = error.details
  if (!hasCommitMarker) {
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'resolve',
      problems: ['the transaction wrote no commit marker; run it with { commitMarker: true }'],
    })
  }
  // Commit markers are deleted after `retentionMs`. Rely on them for only half of that time, because the
  // clock of the deleting process might be ahead.
  if (store.clock.now() - atMs > retentionMs / 2)
    throw new HoldfastError('COMMIT_MARKER_EXPIRED', { transactionId })
  return store.transaction(async (tx) => {
    const inserted = await tx.execute(
      store.dialect.insertRows(
        store.table('commit_marker'),
        COLUMNS,
        [[transactionId, 'not-applied', store.clock.now()]],
        { onConflict: 'ignore' },
      ),
    )
    if (inserted === 1) return 'not-applied'
    const [row] = await tx.query<{ decision: 'applied' | 'not-applied' }>(
      sql`select decision from ${store.table('commit_marker')} where id = ${transactionId}`,
    )
    if (row === undefined)
      throw new HoldfastError(
        'STORE_UNAVAILABLE',
        { reason: 'the commit marker was deleted while it was being read' },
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
 * Deletes commit markers older than `olderThanMs` by this process's clock, 1,000 rows per transaction.
 * Returns the number of deleted rows. Stores prune automatically, so call this only if your processes are
 * short-lived.
 *
 * Do not delete commit markers too early: `store.resolve` would report a committed transaction as
 * `not-applied`. If you call `resolve` up to one hour after an error, keep them for at least two hours.
 */
export async function pruneCommitMarkers(store: Store, options: PruneWitnessesOptions): Promise<number> {
  checkArguments('pruneCommitMarkers', isStore(store))
  const { olderThanMs, signal } = resolveOptions('pruneCommitMarkers', PruneWitnessesOptions, options)
  const before = Math.floor(store.clock.now() - olderThanMs)
  for (let removed = 0; ; ) {
    throwIfAborted(signal)
    const count = await pruneBatch(store, before, signal)
    removed += count
    if (count < PRUNE_ROWS) return removed
  }
}

const PRUNE_ROWS = 1_000

/** Skips locked rows, so that processes that prune concurrently do not block each other. */
function pruneBatch(store: Store, beforeMs: number, signal: AbortSignal | undefined): Promise<number> {
  const table = store.table('commit_marker')
  const old = sql`select id from ${table} where decided_at_ms < ${beforeMs} order by decided_at_ms, id limit ${PRUNE_ROWS}`
  const lock = store.dialect.skipLocked ? store.dialect.forUpdate({ skipLocked: true }) : sql``
  return store.transaction((tx) => tx.execute(sql`delete from ${table} where id in (${old}${lock})`), {
    isolation: 'read-committed',
    ...(signal && { signal }),
  })
}
