/** Commits a transaction of the application together with the journal row that records it. */

import { primaryReader } from '../../store/on-primary.ts'
import type { BegunTransaction, TransactionOptions } from '../../store/store.ts'
import { writeJobTransaction } from '../journal/job-transactions.ts'
import { staleEpochError } from '../journal/journal.ts'
import { refusalOf, writeCall } from '../journal/write-call.ts'
import { readCalls } from '../rows/call-statements.ts'
import type { CallRow } from '../rows/rows.ts'
import { readUnreadOf } from '../rows/signals.ts'
import type { WorkRun } from './work-run.ts'

interface RecordedTransaction extends Pick<CallRow, 'position' | 'stage'> {
  /**
   * True if an earlier attempt may have committed. The row is then read first, so that the work does not run
   * needlessly.
   */
  readonly mayExist: boolean
  readonly options: TransactionOptions
  /**
   * True if the attempt that began this transaction has ended. The run may have moved on since, so a rejected write
   * then does not mean that the run has lost its item.
   */
  readonly hasAttemptEnded?: () => boolean
}

/**
 * Runs `work`, and writes the row that it returns in the same transaction. Only one attempt can commit,
 * because all attempts write the same row. A duplicate attempt rolls back and returns the stored row.
 */
export async function commitWithRow(
  run: WorkRun,
  { position, stage, mayExist, options, hasAttemptEnded }: RecordedTransaction,
  work: (tx: BegunTransaction) => Promise<CallRow>,
): Promise<CallRow> {
  if (mayExist) {
    const earlier = await readCall(run, position)
    if (earlier !== undefined && earlier.stage >= stage) return earlier
  }
  // `writeCall` checks that the store still has these earlier writes. Get the list before the transaction
  // begins, because later writes might not be visible in the transaction.
  const { preconditions } = run.writer
  try {
    const written = await run.env.store.transaction(async (tx) => {
      const row = await work(tx)
      const write = row.kind === 'job-transaction' ? writeJobTransaction : writeCall
      await write(tx, { ...run.writer.author, preconditions }, row)
      return row
    }, options)
    run.writer.wrote(written, preconditions)
    return written
  } catch (error) {
    // If the conflicting row is missing, the store has lost it, and the run is stale too.
    const earlier = refusalOf(error) === 'conflict' ? await readCall(run, position) : undefined
    if (earlier !== undefined) return earlier
    if (run.isJob && (await loadCancellation(run))) options.signal?.throwIfAborted()
    if (!hasAttemptEnded?.()) run.lose(staleEpochError(run.writer.author))
    throw staleEpochError(run.writer.author)
  }
}

/** Loads a cancellation that the runner has not read yet, and aborts the attempt at once. Returns whether there is one. */
async function loadCancellation(run: WorkRun): Promise<boolean> {
  if (run.over) return false
  if (!run.isCancelRequested) run.receive(await readUnreadOf(run.env.store, run.row.incarnation))
  if (run.isCancelRequested) run.cancellation.request('cancellation')
  return run.isCancelRequested
}

export async function readCall(
  { env: { store }, row }: WorkRun,
  position: string,
): Promise<CallRow | undefined> {
  const calls = await readCalls(primaryReader({ store, query: store.read }), [row.incarnation], position)
  return calls.get(row.incarnation)?.[0]
}
