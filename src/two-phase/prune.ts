/** Deletes old commit decisions and their receipts, after comparing the two one last time (see verify.ts). */
import type { Store } from '../store/store.ts'
import { deleteCommits, type LogRequestLimits, readFirstKept, readOldest } from './decision-log.ts'
import { RETENTION_MS } from './options.ts'
import { pruneReceipts } from './receipts.ts'
import { verifyFinished, type Witness } from './verify.ts'

/** Each statement deletes the transactions from a period of this length, so that a backlog never needs a long statement. */
const STEP_MS = 60_000

/**
 * `witnesses` must cover all participants. Transactions that began at or after `keepFromMs` are kept, because
 * prepared branches may still need their decisions.
 */
export async function prune(
  context: LogRequestLimits & { logStore: Store; logId: string },
  witnesses: readonly Witness[],
  keepFromMs: number,
): Promise<void> {
  const { logStore, logId } = context
  for (;;) {
    const { nowMs, finishedMs, openMs } = await readOldest(logStore, logId, context)
    // An open decision still needs its receipts.
    const untilMs = Math.floor(Math.min(nowMs - RETENTION_MS, keepFromMs, openMs, finishedMs + STEP_MS))
    const beforeMs = finishedMs < untilMs ? await readFirstKept(logStore, logId, untilMs, context) : untilMs
    if (finishedMs >= beforeMs) return
    for (const witness of witnesses) await verifyFinished(witness, beforeMs)
    for (const witness of witnesses) await pruneReceipts(witness, beforeMs, context)
    await deleteCommits(logStore, logId, beforeMs, context)
  }
}
