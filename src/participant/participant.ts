/**
 * The barrier, which makes each call of a saga step take effect at most once.
 *
 * Calls can be duplicated, delayed and reordered, and a saga runner can keep sending after it has lost its
 * lease. The barrier therefore writes two kinds of rows to the idempotency record table, in the transaction
 * of the work:
 *
 * - The gate row, one per saga, stores the highest epoch seen. Every call locks this row first. So the calls
 *   of a saga run one at a time, and a call with an older epoch is rejected.
 * - A step row, one per step and phase, stores the result. A duplicate finds the row and returns that result.
 *
 * The row of a forward phase (`do` or `try`) is written once, in one of three states: applied, refused, or
 * compensated before the call arrived. barrier-rules.ts decides how each later call reacts to that state.
 *
 * Simpler designs fail in these cases:
 *
 * - A `compensate` arrives before its `do`. If the `compensate` wrote nothing, the delayed `do` would be
 *   applied and never compensated. So the `compensate` inserts the row of the `do` too, marked as
 *   compensated.
 * - Two duplicates arrive together. If they read before they insert, both could see no row and both would
 *   run. So a call inserts first.
 * - A new runner has called step A, and a stale runner then calls step B. An epoch per step would accept that
 *   call. So the epoch is stored per saga.
 *
 * @see docs/design/participants-and-two-phase.md
 */

import { failpoint } from '../core/diagnostics/failpoint.ts'
import type { Log } from '../core/diagnostics/log.ts'
import { HoldfastError, isHoldfastError } from '../core/errors/errors.ts'
import { decodeResult } from '../core/validation/codec.ts'
import { setCause } from '../primitives/idempotency/cause.ts'
import type { BegunTransaction, Store, Transaction, TransactionOptions } from '../store/store.ts'
import { type BarrierVerdict, decideStepCall, stepRowsToInsert, verdictFromInserts } from './barrier-rules.ts'
import { deleteStepRows, findPhaseRows, passGate, stepRowKey } from './gate.ts'
import { decodeStepState, encodeBarrierResult, encodeRefusal } from './result-encoding.ts'
import {
  describeStepCall,
  forwardOf,
  idempotencyKey,
  isForward,
  STEP_PHASES,
  type StepCall,
  type StepPhase,
} from './step.ts'
import { storeResults } from './store-results.ts'

/** The outcome of a call. The result is always the stored value, even for the first call. */
export interface StepOutcome<Result> {
  /**
   * - `done`: the work ran.
   * - `repeated`: the call was handled earlier, and `result` is the stored result.
   * - `nothing`: there was no step to compensate. If the step arrives later, it is rejected.
   */
  readonly kind: 'done' | 'repeated' | 'nothing'
  readonly result: Result | undefined
}

export interface StepContext<Forward = unknown> extends StepCall {
  /** A UUID for a call to another system. All attempts share it, and each phase has its own. */
  readonly idempotencyKey: string
  /** The result of the step's first phase. Available in the phases `compensate`, `confirm` and `cancel`. */
  readonly forward: Forward
  readonly signal: AbortSignal
}

/**
 * Applies the steps of sagas to one database, at most once and in order. Rejects a call if the same saga has
 * already sent a newer epoch.
 */
export interface Participant {
  readonly store: Store

  /**
   * Runs `work` in your open transaction, unless the call was already handled.
   *
   * Among all calls with the same saga, step and phase, at most one commits the writes of `work`. Duplicates
   * receive the stored result. A step that arrives after its compensation is rejected. A call is also
   * rejected if its epoch is older than the highest epoch seen for the saga. Other calls of the saga wait
   * until this transaction ends.
   *
   * If `work` throws, the call is not recorded and the error is rethrown. Let the error roll your transaction
   * back. In the phases `do` and `try`, a new call adds one SQL statement, or two if it returns a result.
   * @throws STALE_EPOCH, STEP_COMPENSATED, STEP_CONFIRMED, STEP_NOT_TRIED
   * @throws STEP_REFUSED if the step was refused earlier
   * @throws PAYLOAD_INVALID if the result exceeds 1,000,000 bytes
   */
  run<Result>(
    tx: Transaction,
    call: StepCall,
    work: (context: StepContext) => Promise<Result>,
  ): Promise<StepOutcome<Result>>

  /**
   * Like `run`, but opens its own transaction and retries it after a retriable database error. Also remembers
   * a refusal (STEP_REFUSED) in the phases `do` and `try`, so that a late duplicate is refused too.
   */
  transaction<Result>(
    call: StepCall,
    work: (tx: BegunTransaction, context: StepContext) => Promise<Result>,
    options?: Omit<TransactionOptions, 'readOnly'>,
  ): Promise<StepOutcome<Result>>

  /**
   * Stores the refusal of a `do` or `try` whose transaction has rolled back. Returns false, and stores nothing,
   * if a duplicate or a compensation has decided the step in the meantime.
   */
  refuse(tx: Transaction, call: StepCall, refusal: HoldfastError<'STEP_REFUSED'>): Promise<boolean>

  /** Returns true if a refusal is stored for this call. It takes no lock, because a refusal is final. */
  hasRefused(tx: Transaction, call: StepCall): Promise<boolean>

  /**
   * Stores the call's epoch without running a step. After the commit, calls of this saga with older epochs
   * are rejected. If another call of the saga is in flight, waits for it to end.
   * @throws STALE_EPOCH if a newer epoch is already stored
   */
  advance(tx: Transaction, call: StepCall): Promise<void>
}

export const STEP_RETENTION_MS = 30 * 86_400_000

const NO_RECORD =
  'skipping a compensation, because this database has no record of its step; that is correct if the step has failed or not arrived, ' +
  'but undo it by hand if it ran without sagaHandler or sagaStep, in another database, or longer ago than retentionMs'

/**
 * `name` distinguishes the participants that share a database. After `retentionMs`, a duplicate of a call runs
 * again, and a compensation has no effect. `log` is warned about each compensation that finds no record.
 */
export function createParticipant(
  store: Store,
  name: string,
  retentionMs = STEP_RETENTION_MS,
  log?: Log,
): Participant {
  const scope = `participant/${name}`
  const keptMs = BigInt(retentionMs)

  async function run<Result>(
    tx: Transaction,
    call: StepCall,
    work: (context: StepContext) => Promise<Result>,
  ): Promise<StepOutcome<Result>> {
    await failpoint('participant.begun')
    const { verdict, inserted } = await enter(tx, call, stepRowsToInsert(call.phase))
    await failpoint('participant.recorded')
    if (verdict.kind === 'refuse' || (verdict.kind === 'nothing' && call.applied)) {
      await deleteStepRows(tx, scope, call, inserted)
      throw verdict.kind === 'refuse'
        ? verdict.error
        : new HoldfastError('STEP_NOT_TRIED', { subject: describeStepCall(call) })
    }
    if (verdict.kind === 'repeated') return { kind: 'repeated', result: verdict.result as Result }
    if (verdict.kind === 'nothing') {
      // This is not an error, because the step may have failed, or the compensation may have overtaken it.
      if (inserted.has(forwardOf(call.phase)))
        log?.warn(NO_RECORD, { saga: call.saga, step: call.step, barrier: name })
      return { kind: 'nothing', result: undefined }
    }
    setCause(tx, () => [scope, call.saga, call.step, call.phase])
    try {
      const result: unknown = await work(stepContextOf(tx, call, verdict.forward))
      await failpoint('participant.worked')
      if (result === undefined) return { kind: 'done', result: undefined }
      const text = encodeBarrierResult(describeStepCall(call), result)
      tx.beforeCommit(storeResults, { scope, id: call.saga, phase: stepRowKey(call.step, call.phase), text })
      return { kind: 'done', result: decodeResult(text) as Result }
    } catch (error) {
      if (isHoldfastError(error, 'TRANSACTION_ENDED')) throw error // the rows may have committed with the work
      // Delete the step's rows, because the caller might catch the error and commit. If the transaction has
      // already failed, the delete fails too. That is harmless, because the rows cannot commit.
      await deleteStepRows(tx, scope, call, inserted).catch(() => {})
      throw error
    }
  }

  /**
   * Locks the saga, inserts the call's rows, and decides how to handle the call. Reads the step's other rows
   * only if the decision needs them.
   */
  async function enter(
    tx: Transaction,
    call: StepCall,
    rows: readonly { readonly phase: StepPhase; readonly result: string | null }[],
  ): Promise<{ verdict: Exclude<BarrierVerdict, { kind: 'again' }>; inserted: Set<StepPhase> }> {
    const inserted = await passGate(tx, scope, call, rows, keptMs)
    const early = verdictFromInserts(call.phase, inserted)
    if (early !== undefined && early.kind !== 'again') return { verdict: early, inserted }
    const found = await findPhaseRows(
      tx,
      scope,
      call,
      STEP_PHASES.filter((phase) => !inserted.has(phase)),
    )
    const verdict = decideStepCall(call, inserted, found)
    if (verdict.kind === 'again')
      throw new HoldfastError('SERIALIZATION_FAILURE', undefined, {
        cause: new Error('the stored record of the step was pruned during the call'),
      })
    return { verdict, inserted }
  }

  async function transaction<Result>(
    call: StepCall,
    work: (tx: BegunTransaction, context: StepContext) => Promise<Result>,
    given: Omit<TransactionOptions, 'readOnly'> = {},
  ): Promise<StepOutcome<Result>> {
    try {
      return await store.transaction(
        (tx) =>
          run(tx, call, (context) => {
            // The signal might have aborted while the barrier's statement ran. Do not start the work in that
            // case, because the caller might already have compensated the step.
            given.signal?.throwIfAborted()
            return work(tx, context)
          }),
        { ...given, application: true },
      )
    } catch (error) {
      if (!isHoldfastError(error, 'STEP_REFUSED') || error.details.repeated || !isForward(call.phase))
        throw error
      await failpoint('participant.refused')
      return storeRefusal<Result>(call, error, given)
    }
  }

  /** Stores the refusal and rethrows it. If a concurrent duplicate has succeeded, returns its result. */
  async function storeRefusal<Result>(
    call: StepCall,
    error: HoldfastError<'STEP_REFUSED'>,
    given: TransactionOptions,
  ): Promise<StepOutcome<Result>> {
    const rows = [{ phase: call.phase, result: encodeRefusal(error) }]
    const verdict = await store.transaction(async (tx) => {
      const { verdict } = await enter(tx, call, rows)
      if (verdict.kind === 'refuse') throw verdict.error
      return verdict
    }, given)
    if (verdict.kind !== 'repeated') throw error
    return { kind: 'repeated', result: verdict.result as Result }
  }

  return {
    store,
    run,
    transaction,
    async refuse(tx, call, refusal) {
      const { verdict } = await enter(tx, call, [{ phase: call.phase, result: encodeRefusal(refusal) }])
      return verdict.kind === 'run'
    },
    async hasRefused(tx, call) {
      const found = await findPhaseRows(tx, scope, call, [call.phase])
      return decodeStepState(found.get(call.phase) ?? null).kind === 'refused'
    },
    advance: async (tx, call) => void (await passGate(tx, scope, call, [], keptMs)),
  }
}

/** `signal` is a getter, because creating an AbortSignal is expensive and most steps do not use it. */
function stepContextOf(tx: Transaction, call: StepCall, forward: unknown): StepContext {
  return {
    ...call,
    idempotencyKey: idempotencyKey(call.saga, call.step, call.phase),
    forward,
    get signal() {
      return tx.signal
    },
  }
}
