/** A *dry run* replays an item's code against its journal, but runs no step and writes nothing. */
import { silentLog } from '../../../core/diagnostics/log.ts'
import type { Store } from '../../../store/store.ts'
import { StepTransactions } from '../../attempts/step-transactions.ts'
import type { ResolvedDefinition } from '../../definition/definition.ts'
import { JournalWriter } from '../../journal/journal.ts'
import type { CallRow, WorkRow } from '../../rows/rows.ts'
import { never } from '../active-calls.ts'
import { Barriers } from '../barriers.ts'
import { BranchPosition } from '../branch-position.ts'
import type { RunEffects } from '../run-effects.ts'
import { WorkRun } from '../work-run.ts'

/** Each call stops where its journal ends. The caller reads the problems from the run, so none of them ends it. */
const DRY_EFFECTS: RunEffects<WorkRun> = {
  prepare: () => true,
  admitCall: never,
  obtain: never,
  beginBranches: () => undefined,
  patch: () => true,
  canStartChild: () => true, // `checkUpgrade` has a store of its own
  compensate: async () => true,
  confirm: async () => true,
  refuse: () => {},
  refuseOpenCalls: async () => {},
  awaitMatchingCode: () => {},
  end: async () => {},
}

/** Returns the root branch of a new dry run, whose journal never commits. End that run with `lose`. */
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
      nowMs: () => Number.MAX_SAFE_INTEGER,
      raiseEpoch: async () => {},
      onOver: () => {},
      onRetry: () => {},
      onBatch: () => {},
      onFailedAttempt: () => {},
      onDropped: () => {},
      mayEndWithoutSlot: () => true,
      hasFreeSlot: () => true,
      onIdle: () => {},
    },
    DRY_EFFECTS,
    { calls, signals: [] },
  )
  run.replay.timeline.freeze() // no timer fires, and no signal arrives
  run.sagaCalls.beforeEffect = () => undefined // the check of captured values would make another dry run
  const { signal } = run.cancellation
  return new BranchPosition(run, { path: '', signal, forward: false, lastMs: row.startedAtMs })
}
