/** Operator commands for stuck and failed sagas. Each command is one transaction. */

import { parseError } from '../../../core/error-record.ts'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { BegunTransaction, Store } from '../../../store/store.ts'
import type { CompensationCause } from '../execution/cancellation.ts'
import type { StuckReason } from '../execution/saga-run.ts'
import { insertDecision, readCalls } from '../journal/call-statements.ts'
import { type Found, findSagaRow, insertCopy, restart } from '../journal/copy-saga.ts'
import { planFork } from '../journal/fork-plan.ts'
import { type JournalTree, planRetry } from '../journal/retry-plan.ts'
import { type CallRow, newIncarnation, type SagaRow, STAGE } from '../journal/rows.ts'
import { encodeSagaResult } from '../journal/value.ts'
import { setWoken } from '../journal/wake-runners.ts'

/** Resumes a stuck saga and resets the attempt counts of its calls, or runs a failed saga again. */
export function retrySaga(store: Store, id: string): Promise<void> {
  return change(store, async (tx) => {
    const saga = await lockSagaRow(tx, id)
    if (saga.state === 'stuck') {
      const refusal = refusalToResume(saga.reason)
      if (refusal === undefined) return resume(tx, saga)
      throw new HoldfastError('SAGA_STATE', { reason: adviseFork(refusal) })
    }
    if (saga.state !== 'failed' || !saga.hasGivenUp)
      throw new HoldfastError('SAGA_STATE', { reason: `saga "${id}" is ${saga.state}, and has not given up` })
    const refusal = await restart(tx, saga, { id, incarnation: newIncarnation() })
    if (refusal !== undefined) throw new HoldfastError('SAGA_STATE', { reason: adviseFork(refusal) })
  })
}

/** Resumes a stuck saga as if the failed call had succeeded. */
export function skipStep(store: Store, id: string, result: unknown): Promise<void> {
  return change(store, async (tx) => {
    const saga = await lockStuck(tx, id)
    const { position, phase } = JSON.parse(saga.reason ?? '{}') as Partial<StuckReason>
    if (position === undefined)
      throw new HoldfastError('SAGA_STATE', {
        reason: `saga "${id}" does not have a failed call to skip; retry the saga, or force its compensation`,
      })
    const at = sql`incarnation = ${saga.incarnation} and position = ${position}`
    const { table, dialect } = tx.store
    if (phase === 'do' || phase === 'try')
      await tx.execute(
        sql`update ${table('saga_call')} set stage = ${STAGE.settled}, outcome = 'done', attempts = 0, failures = 0, settled_at_ms = ${dialect.nowMs},
          result = ${encodeSagaResult('the result of a skipped step', result)} where ${at} and stage = ${STAGE.begun}`,
      )
    else
      await tx.execute(
        sql`update ${table('saga_call')} set stage = ${phase === 'confirm' ? STAGE.confirmed : STAGE.compensated}, attempts = 0, failures = 0,
          finished_at_ms = ${dialect.nowMs} where ${at}`,
      )
    await resume(tx, saga)
  })
}

/** Makes a stuck saga compensate, even if it has passed its pivot. */
export function forceCompensate(store: Store, id: string): Promise<void> {
  return change(store, async (tx) => {
    const saga = await lockStuck(tx, id)
    const calls = await callsOf(tx, saga)
    if (calls.some(({ kind }) => kind === 'compensate'))
      throw new HoldfastError('SAGA_STATE', {
        reason: `saga "${id}" is already compensating; retry it instead`,
      })
    const message = 'an operator forced the saga to compensate'
    const error = { name: 'Operator', message, headline: message }
    const cause: CompensationCause = { kind: 'cancelled', error }
    await insertDecision(tx, saga.incarnation, JSON.stringify(cause))
    await resume(tx, saga)
  })
}

/**
 * Copies an ended or stuck saga to a new saga, which continues at the call `from`. The new saga takes over
 * the effects of the earlier calls, so the original ends permanently. Calls that were compensated run again.
 */
export function fork(
  store: Store,
  id: string,
  { from, newId }: { from?: string | undefined; newId: string },
): Promise<void> {
  return change(store, async (tx) => {
    const saga = await lockSagaRow(tx, id)
    const waitsForCode = saga.mismatchedAtMs !== null // the caller excludes sagas that a runner has in memory
    const recorded: Partial<StuckReason> & { continuedAs?: string } = JSON.parse(
      saga.reason?.startsWith('{') ? saga.reason : '{}',
    )
    if (!saga.hasEnded && saga.state !== 'stuck' && !waitsForCode)
      throw new HoldfastError('SAGA_STATE', {
        reason: `saga "${id}" is ${saga.state}; only a saga that has ended or is stuck can be forked`,
      })
    const { continuedAs, phase: stuckIn } = recorded
    if (continuedAs !== undefined)
      throw new HoldfastError('SAGA_STATE', {
        reason: `saga "${id}" was already forked and continued as "${continuedAs}"`,
      })
    const calls = await callsOf(tx, saga)
    const hasCompensated = calls.some(({ kind }) => kind === 'compensate')
    if (!saga.hasEnded && (hasCompensated || stuckIn === 'compensate' || stuckIn === 'cancel'))
      throw new HoldfastError('SAGA_STATE', {
        reason: `saga "${id}" has not finished a compensation; retry it or skip the step first`,
      })
    if (saga.parentId !== null && (await isUnfinished(tx, saga.parentId)))
      throw new HoldfastError('SAGA_STATE', {
        reason: `saga "${id}" cannot be forked before its parent "${saga.parentId}" has ended`,
      })
    if (from !== undefined && !calls.some(({ step }) => step === from)) throw noStep(id, from, calls)
    await insertCopy(tx, saga, { id: newId, incarnation: newIncarnation() }, planFork(calls, from))
    const reason = JSON.stringify({ name: 'Fork', message: `continued as "${newId}"`, continuedAs: newId })
    const { table, dialect } = store
    await tx.execute(
      sql`update ${table('saga')} set reason = ${reason}, mismatched_at_ms = null, state = case when ended_at_ms is null then 'failed' else state end,
        ended_at_ms = coalesce(ended_at_ms, ${dialect.nowMs}) where id = ${id}`,
    )
  })
}

export const ERASED_REFUSAL = 'cannot run again, because its data was erased'

/** No key protects the writes that a callback has committed by itself. */
function refusalToResume(reason: string | null): string | undefined {
  const { code, during } = parseError(reason ?? '')
  return code === 'TRANSACTION_ENDED'
    ? `${during} may have committed by itself, in which case you must skip it`
    : undefined
}

export function refusalToRetry(tree: JournalTree & { readonly reason: string | null }): string | undefined {
  return tree.state === 'failed' ? planRetry(tree).refusal : refusalToResume(tree.reason)
}

export function adviseFork(refusal: string): string {
  return `cannot be retried: ${refusal}; "holdfast sagas fork" can continue it`
}

async function callsOf(tx: BegunTransaction, { incarnation }: SagaRow): Promise<CallRow[]> {
  return (await readCalls(tx, [incarnation])).get(incarnation) ?? []
}

const change = (store: Store, work: (tx: BegunTransaction) => Promise<void>): Promise<void> =>
  store.transaction(work, { isolation: 'read-committed' })

async function lockSagaRow(tx: BegunTransaction, id: string): Promise<Found> {
  const saga = await findSagaRow(tx, id)
  if (saga === undefined) throw new HoldfastError('SAGA_NOT_FOUND', { sagaId: id })
  if (saga.isErased) throw new HoldfastError('SAGA_STATE', { reason: `saga "${id}" ${ERASED_REFUSAL}` })
  return saga
}

async function isUnfinished(tx: BegunTransaction, id: string): Promise<boolean> {
  const rows = await tx.query(
    sql`select 1 from ${tx.store.table('saga')} where id = ${id} and ended_at_ms is null`,
  )
  return rows.length > 0
}

async function lockStuck(tx: BegunTransaction, id: string): Promise<Found> {
  const saga = await lockSagaRow(tx, id)
  if (saga.state !== 'stuck')
    throw new HoldfastError('SAGA_STATE', { reason: `saga "${id}" is ${saga.state}, not stuck` })
  return saga
}

async function resume(tx: BegunTransaction, { id, incarnation }: Found): Promise<void> {
  const { table } = tx.store
  await tx.execute(
    sql`update ${table('saga_call')} set attempts = 0, failures = 0, due_at_ms = null where incarnation = ${incarnation} and attempts > 0`,
  )
  await tx.execute(
    sql`update ${table('saga')} set ${setWoken(tx.store)}, reason = null, crashes = 0, state = case when exists (select 1 from
      ${table('saga_call')} where incarnation = ${incarnation} and kind = 'compensate') then 'compensating' else 'running' end where id = ${id}`,
  )
}

function noStep(id: string, step: string, calls: readonly CallRow[]): HoldfastError<'SAGA_STATE'> {
  const steps = [...new Set(calls.filter(({ step }) => step !== '').map(({ step }) => `"${step}"`))]
  return new HoldfastError('SAGA_STATE', {
    reason: `saga "${id}" has not made a call named "${step}"; its calls are ${steps.join(', ') || 'none yet'}`,
  })
}
