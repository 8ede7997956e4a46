/** Operator commands for stuck and failed sagas. Each command is one transaction. */

import { parseError } from '../../../core/error-record.ts'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { BegunTransaction, Store } from '../../../store/store.ts'
import type { CompensationCause } from '../execution/cancellation.ts'
import type { StuckReason } from '../execution/saga-run.ts'
import { insertCalls, insertDecision, readCalls } from '../journal/call-statements.ts'
import {
  type CallRow,
  childOf,
  newIncarnation,
  parseIdentity,
  type SagaRow,
  STAGE,
  sagaIdentity,
} from '../journal/rows.ts'
import { SAGA_COLUMNS, type StoredSaga, toSagaRow } from '../journal/saga-columns.ts'
import { IS_APPLICATION_SIGNAL } from '../journal/signals.ts'
import { insertSagas } from '../journal/start-statements.ts'
import { encodeSagaResult } from '../journal/value.ts'
import { removeSagas } from '../runner/retention.ts'

interface Found extends SagaRow {
  readonly reason: string | null
  readonly inputHash: string | null
  readonly hasEnded: boolean
  readonly hasGivenUp: boolean
}

/** Resumes a stuck saga and resets the attempt counts of its calls, or runs a failed saga again. */
export function retrySaga(store: Store, id: string): Promise<void> {
  return change(store, async (tx) => {
    const saga = await lockSagaRow(tx, id)
    if (saga.state === 'stuck') return resume(tx, saga)
    if (saga.state === 'failed' && saga.hasGivenUp) return restart(tx, saga)
    throw new HoldfastError('SAGA_STATE', { reason: `saga "${id}" is ${saga.state}, and has not given up` })
  })
}

/**
 * Runs a failed saga again under its id, as a new incarnation without a time limit. The calls that were
 * compensated or have ended the saga run again. All other calls keep their outcome.
 */
async function restart(tx: BegunTransaction, saga: Found): Promise<void> {
  const calls = await callsOf(tx, saga)
  const { during } = parseError(saga.reason ?? '')
  const failed = calls.find(({ step }) => during === `step "${step}"`)
  const failedAtMs = failed?.settledAtMs ?? Infinity
  const isAround = ({ step }: CallRow) => failed?.step.startsWith(`${step}/`) === true
  const kept = calls.flatMap((row): CallRow[] => {
    if (row.kind === 'compensate' || row.stage === STAGE.compensated) return []
    const isLater = row.beginOrder > (failed?.beginOrder ?? Infinity) && row.beganAtMs >= failedAtMs
    if (isLater) return [] // the code made this call because of the failure
    const hasFailedToo = row.outcome !== 'done' && (row.settledAtMs ?? Infinity) >= failedAtMs
    if (!hasFailedToo && !isAround(row)) return [row]
    // A step that may have taken effect keeps its idempotency key. An `s.all` or `s.race` is open again.
    const again = { stage: STAGE.begun, result: null, settledAtMs: null, deliveryOrder: 0 }
    if (isAround(row)) return [{ ...row, ...again, outcome: null }]
    return row.kind === 'step' && row.outcome === 'failed' ? [{ ...row, ...again }] : []
  })
  const keptSteps = new Set(kept.map(({ step }) => step))
  const { table } = tx.store
  await removeChildren(
    tx,
    saga,
    calls.filter(({ step }) => !keptSteps.has(step)),
  )
  await tx.execute(sql`delete from ${table('saga')} where id = ${saga.id}`)
  const incarnation = await insertCopy(tx, saga, saga.id, calls, kept)
  await tx.execute(
    sql`update ${table('saga_signal')} set incarnation = ${incarnation}, unread_in = null
      where incarnation = ${saga.incarnation} and ${IS_APPLICATION_SIGNAL} and name not like 'reply:%'`,
  )
  await tx.execute(sql`delete from ${table('saga_signal')} where incarnation = ${saga.incarnation}`)
  await tx.execute(sql`delete from ${table('saga_call')} where incarnation = ${saga.incarnation}`)
}

/** Deletes the children of these calls with their descendants, so that their ids can be used again. */
async function removeChildren(
  tx: BegunTransaction,
  parent: SagaRow,
  calls: readonly CallRow[],
): Promise<void> {
  for (const id of childIdsOf(parent, calls)) {
    const child = await findSagaRow(tx, id)
    if (child?.parentId !== parent.id) continue
    if (!child.hasEnded)
      throw new HoldfastError('SAGA_STATE', { reason: `the child saga "${id}" has not ended` })
    await removeChildren(tx, child, await callsOf(tx, child))
    await removeSagas(tx, [child])
  }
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
  { from, newId }: { from: string; newId: string },
): Promise<void> {
  return change(store, async (tx) => {
    const saga = await lockSagaRow(tx, id)
    if (!saga.hasEnded && saga.state !== 'stuck')
      throw new HoldfastError('SAGA_STATE', {
        reason: `saga "${id}" is ${saga.state}; only a saga that has ended or is stuck can be forked`,
      })
    const { continuedAs } = JSON.parse(saga.reason ?? '{}') as { continuedAs?: string }
    if (continuedAs !== undefined)
      throw new HoldfastError('SAGA_STATE', {
        reason: `saga "${id}" was already forked and continued as "${continuedAs}"`,
      })
    const calls = await callsOf(tx, saga)
    const hasCompensated = calls.some(({ kind }) => kind === 'compensate')
    const stuckIn = (JSON.parse(saga.reason ?? '{}') as Partial<StuckReason>).phase
    if (!saga.hasEnded && (hasCompensated || stuckIn === 'compensate' || stuckIn === 'cancel'))
      throw new HoldfastError('SAGA_STATE', {
        reason: `saga "${id}" has not finished a compensation; retry it or skip the step first`,
      })
    if (saga.parentId !== null && (await isUnfinished(tx, saga.parentId)))
      throw new HoldfastError('SAGA_STATE', {
        reason: `saga "${id}" cannot be forked before its parent "${saga.parentId}" has ended`,
      })
    const first = calls.find(({ step }) => step === from)
    if (first === undefined) throw noStep(id, from, calls)
    // If only single calls were compensated, such as the losers of `s.race`, keep their rows. The replay
    // needs these rows to take the same path through the code.
    const kept = calls.filter(
      ({ beginOrder, stage, kind }) =>
        beginOrder < first.beginOrder &&
        !(hasCompensated && stage === STAGE.compensated) &&
        kind !== 'compensate',
    )
    await insertCopy(tx, saga, newId, calls, kept)
    const reason = JSON.stringify({ name: 'Fork', message: `continued as "${newId}"`, continuedAs: newId })
    const { table, dialect } = store
    await tx.execute(
      sql`update ${table('saga')} set reason = ${reason}, state = case when state = 'stuck' then 'failed' else state end,
        ended_at_ms = coalesce(ended_at_ms, ${dialect.nowMs}) where id = ${id}`,
    )
  })
}

/** Inserts a saga that continues `saga` with the calls `kept`. Returns its incarnation. */
async function insertCopy(
  tx: BegunTransaction,
  saga: Found,
  id: string,
  calls: readonly CallRow[],
  kept: readonly CallRow[],
): Promise<number> {
  const incarnation = newIncarnation()
  const identity = sagaIdentity(saga.id, saga.incarnation)
  const inserted = await insertSagas(tx, [
    {
      ...saga,
      id,
      incarnation,
      heldEpoch: null,
      delayMs: 0,
      timeoutMs: null,
      parentId: null,
      parentIncarnation: null,
      continues: saga.continues ?? identity,
    },
  ])
  if (inserted.size === 0) throw new HoldfastError('SAGA_STATE', { reason: `a saga "${id}" already exists` })
  // The recorded order ends at the first delivery that the new saga has to make again.
  const isKept = new Set(kept)
  const untilOrder = Math.min(
    ...calls.filter((row) => !isKept.has(row)).map((row) => row.deliveryOrder || Infinity),
  )
  const copies = kept.map((row) => ({
    ...row,
    caller: row.caller ?? identity,
    deliveryOrder: row.deliveryOrder < untilOrder ? row.deliveryOrder : 0,
  }))
  await insertCalls(tx, incarnation, copies)
  await adoptChildren(tx, saga, { id, incarnation }, copies)
  return incarnation
}

async function callsOf(tx: BegunTransaction, { incarnation }: SagaRow): Promise<CallRow[]> {
  return (await readCalls(tx, [incarnation])).get(incarnation) ?? []
}

function childIdsOf(parent: SagaRow, calls: readonly CallRow[]): string[] {
  return calls
    .filter(({ kind }) => kind === 'child')
    .map(({ caller, step }) => childOf(parseIdentity(caller ?? '') ?? parent, step).id)
}

/** Makes a fork the parent of the children whose calls it has copied, and passes on the news of their ends. */
async function adoptChildren(
  tx: BegunTransaction,
  original: SagaRow,
  { id, incarnation }: Pick<SagaRow, 'id' | 'incarnation'>,
  copies: readonly CallRow[],
): Promise<void> {
  const { table, dialect } = tx.store
  const children = childIdsOf(original, copies)
  if (children.length === 0) return
  await tx.execute(
    sql`update ${table('saga')} set parent_id = ${id}, parent_incarnation = ${incarnation}
      where ${dialect.isOneOf(sql`id`, 'text', children)} and parent_incarnation = ${original.incarnation}`,
  )
  await tx.execute(
    sql`update ${table('saga_signal')} set saga_id = ${id}, incarnation = ${incarnation}, unread_in = null
      where incarnation = ${original.incarnation} and name like '/child/%'`,
  )
}

const change = (store: Store, work: (tx: BegunTransaction) => Promise<void>): Promise<void> =>
  store.transaction(work, { isolation: 'read-committed' })

async function lockSagaRow(tx: BegunTransaction, id: string): Promise<Found> {
  const saga = await findSagaRow(tx, id)
  if (saga === undefined) throw new HoldfastError('SAGA_NOT_FOUND', { sagaId: id })
  return saga
}

/** Locks the saga's row if it exists. */
async function findSagaRow(tx: BegunTransaction, id: string): Promise<Found | undefined> {
  const { table, dialect } = tx.store
  const [row] = await tx.query<
    StoredSaga & { reason: string | null; input_hash: string | null; ended_at_ms: unknown; cause: unknown }
  >(
    sql`select ${SAGA_COLUMNS}, reason, input_hash, ended_at_ms, cause from ${table('saga')} where id = ${id}${dialect.forUpdate()}`,
  )
  if (row === undefined) return undefined
  return {
    ...toSagaRow(row),
    reason: row.reason,
    inputHash: row.input_hash,
    hasEnded: row.ended_at_ms !== null,
    hasGivenUp: row.cause !== null,
  }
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
    sql`update ${table('saga')} set events = 1, reason = null, crashes = 0, state = case when exists (select 1 from
      ${table('saga_call')} where incarnation = ${incarnation} and kind = 'compensate') then 'compensating' else 'running' end where id = ${id}`,
  )
}

function noStep(id: string, step: string, calls: readonly CallRow[]): HoldfastError<'SAGA_STATE'> {
  const steps = [...new Set(calls.filter(({ step }) => step !== '').map(({ step }) => `"${step}"`))]
  return new HoldfastError('SAGA_STATE', {
    reason: `saga "${id}" has not made a call named "${step}"; its calls are ${steps.join(', ') || 'none yet'}`,
  })
}
