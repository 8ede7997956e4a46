/**
 * Runs a saga's option `compensate`, which undoes the transaction that has started the saga. Like a job's
 * `onFailure`, it is the compensation of the row `#compensate`, and so it is retried, survives crashes and can be
 * skipped. It commits together with that row, which makes it take effect once.
 */
import { decodeResult } from '../../core/validation/codec.ts'
import { applicationTx } from '../../store/orm/application-tx.ts'
import { callFunction } from '../attempts/application-function.ts'
import { COMPENSATION_RETRY } from '../attempts/retry-policy.ts'
import { never } from '../replay/active-calls.ts'
import { finishedAs } from '../replay/compensate.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { readRefusedStart } from '../rows/refused-start.ts'
import { type TransactionFunction, withRow } from './transaction.ts'

const TIMEOUT_MS = 60_000

export function registerOwnCompensation(run: WorkRun): void {
  const { row, env } = run
  const undo = env.definition.options.compensate || undefined
  const isMissing = lacksOption(run)
  if (!isMissing && (undo === undefined || !hasStartToUndo(run))) return
  const work: TransactionFunction = (tx, context) =>
    callFunction(context, () => undo?.(applicationTx(tx), decodeResult(row.input) as never))
  run.replay.reversals.set('#compensate', {
    policy: COMPENSATION_RETRY,
    timeoutMs: TIMEOUT_MS,
    stores: [env.store],
    compensateLater: false,
    lacksBarrier: false,
    phase: 'compensate',
    prepare: async () => (isMissing ? awaitOption(run) : { result: undefined }),
    async compensate(context, _result, { position }, supervisor) {
      const finished = () => finishedAs(run, position, 'compensated')
      return (await withRow(run, context, supervisor, undefined, work, finished)).row
    },
  })
}

/** Reports a missing option at once, whereas a worker only notices it when the saga has to compensate. */
export function checkOwnCompensation(run: WorkRun): void {
  if (lacksOption(run)) void awaitOption(run)
}

function lacksOption(run: WorkRun): boolean {
  return run.env.definition.options.compensate === undefined && hasStartToUndo(run)
}

/**
 * A saga that was started before a deploy added the option may have nothing to undo. And a request from SQL or Python
 * that the definition has rejected has no valid input to pass.
 */
function hasStartToUndo({ row }: WorkRun): boolean {
  return row.hasCompensation && readRefusedStart(row.input) === undefined
}

/** Leaves the saga to a worker whose code has the option. During a deploy, this worker may still have the old code. */
function awaitOption(run: WorkRun): Promise<never> {
  run.replay.codeChanged('its start', 'the compensate option', 'none (to remove it, pass compensate: false)')
  return never()
}
