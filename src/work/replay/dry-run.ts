/** A *dry run* replays an item's code against its journal, but runs no step and writes nothing. */
import { silentLog } from '../../core/diagnostics/log.ts'
import type { Store } from '../../store/store.ts'
import { StepTransactions } from '../attempts/step-transactions.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import { JournalWriter } from '../journal/journal.ts'
import type { CallRow, WorkRow } from '../rows/rows.ts'
import { Barriers } from './barriers.ts'
import { BranchPosition } from './branch-position.ts'
import { WorkRun } from './work-run.ts'

/** Returns the root branch of a new dry run. End that run with `lose`. */
export function createDryRun(
  { store, definition }: { readonly store: Store; readonly definition: ResolvedDefinition },
  row: WorkRow,
  calls: readonly CallRow[],
): BranchPosition {
  const run = new WorkRun(
    row,
    {
      store,
      journal: { writer: (author) => new JournalWriter(author, () => {}) },
      guard: { owner: '', leaseEpoch: 0n, epoch: 0n },
      barriers: new Barriers([]),
      log: silentLog,
      definition,
      transactions: new StepTransactions(),
      parkDelayMs: 0,
      abandonTimeoutMs: 0,
      alwaysReplay: false,
      dry: true,
      nowMs: () => Number.MAX_SAFE_INTEGER,
      raiseEpoch: async () => {},
      onOver: () => {},
      onRetry: () => {},
      onFailedAttempt: () => {},
      onDropped: () => {},
      mayEndWithoutSlot: () => true,
      hasFreeSlot: () => true,
      onIdle: () => {},
    },
    { calls, signals: [] },
  )
  const { signal } = run.cancellation
  return new BranchPosition(run, { path: '', signal, forward: false, lastMs: row.startedAtMs })
}
