/** Deletes old decisions and receipts. Nothing is deleted before it was compared once more (verify.ts). */
import type { Store } from '../../store/store.ts'
import { deleteAborts, deleteCommits, type LogRequestLimits, readOldest } from './decision-log.ts'
import type { ResolvedTwoPhase } from './options.ts'
import { pruneReceipts } from './receipts.ts'
import { verifyFinished, type Witness } from './verify.ts'

/** One step deletes the transactions of this much time, so that a backlog never needs a long statement. */
const STEP_MS = 60_000

/** An abort decision must outlive its paused coordinator, whose timeout is not known here. */
const MIN_ABORT_RETENTION_MS = 7 * 86_400_000

/** `witnesses` must cover all participants. `keepFromMs` protects the decisions of prepared branches. */
export async function prune(
  context: LogRequestLimits & { logStore: Store; logId: string; options: ResolvedTwoPhase },
  witnesses: readonly Witness[],
  keepFromMs: number,
): Promise<void> {
  const { logStore, logId, options } = context
  await deleteAborts(logStore, logId, Math.max(options.retentionMs, MIN_ABORT_RETENTION_MS), context)
  for (;;) {
    const { nowMs, finishedMs, openMs } = await readOldest(logStore, logId, context)
    // An open decision still needs its receipts.
    const beforeMs = Math.floor(
      Math.min(nowMs - options.retentionMs, keepFromMs, openMs, finishedMs + STEP_MS),
    )
    if (finishedMs >= beforeMs) return
    for (const witness of witnesses) await verifyFinished(witness, beforeMs)
    for (const witness of witnesses) await pruneReceipts(witness, beforeMs, context)
    await deleteCommits(logStore, logId, beforeMs, context)
  }
}
