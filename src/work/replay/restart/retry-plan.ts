/**
 * Decides what a retry does with each row of a saga's journal. Uses no clock and no I/O.
 *
 * The rule: **a call is kept only if every outcome that the code had received before it is kept.** A step is
 * a closure, so its meaning can depend on any earlier outcome. For example, suppose that "reserve" runs again
 * and returns different sellers. The recorded result of "pay" is then about the wrong sellers, although its
 * name and position still match.
 *
 * A *delivery* is the moment at which the code receives the outcome of a call. Deliveries are numbered. The
 * *cut* is the first delivery that must happen again. It divides the calls into three groups:
 * - Delivered before the cut: the row stays as it is.
 * - Made before the cut, but not delivered before it: the code arrives at the same call, with the same
 *   meaning. If the call has a result, that result is kept. If its outcome is unknown, it is retried with the
 *   same idempotency key. If it is a child, these rules are applied to the child's journal.
 * - Made after the cut: the row is dropped. If the call has or may have an effect, it is a *repeat*, which
 *   only an operator can accept.
 *
 * A call that was compensated or refused runs with a new idempotency key. A dropped `s.receive` gets the same
 * signal again. A failure that the code has caught stays if another effect has followed it, so a saga that fell
 * back to a second card does not charge the first one. After a retry, `totalTimeoutMs` no longer applies, but a
 * cancellation still counts.
 *
 * @see docs/design/sagas.md
 */
import { parseError } from '../../../core/error-record.ts'
import { keepDraws, mayUseIds, seesKeptIds } from '../../rows/drawn-values.ts'
import {
  ABANDONED,
  begunJobRow,
  type CallKind,
  type CallRow,
  callerOf,
  INPUT_REJECTED,
  isDeclinedCommand,
  markerRow,
  OWN_COMPENSATION,
  type Reason,
  STAGE,
} from '../../rows/rows.ts'
import type { JournalTree } from './journal-tree.ts'

export interface RetryPlan {
  readonly item: JournalTree
  /** The journal with which the saga continues. */
  readonly kept: readonly CallRow[]
  /** The plans of the children that continue with their parent. */
  readonly children: readonly RetryPlan[]
  /**
   * The names of the dropped calls that have or may have an effect. `ship/label` is a call of the child
   * `ship`.
   */
  readonly repeats: readonly string[]
  /**
   * The names of the compensated calls that run again, and may get the same result of `s.id()` as before.
   * That happens if a call that is kept may have used that id too.
   */
  readonly reusers: readonly string[]
  /**
   * The names of the transactions that a job's `onFailure` has committed. They may have reversed the job's
   * own transactions, which a retry does not run again.
   */
  readonly reversals: readonly string[]
  /**
   * The options `compensate` that have run, of the saga and of its children that run again. The retry cannot repeat
   * the transactions that they have undone.
   */
  readonly undoneStarts: readonly string[]
  /** The ids of the ordered jobs below the item that run again, although a newer job of their key may have run. */
  readonly overtaken: readonly string[]
  /** Why the saga cannot continue, even if the operator accepts the repeats. */
  readonly refusal: string | undefined
}

/** Where a saga continues. By default, it continues at the call whose failure has ended it. */
export interface RetryStart {
  /** The name of the first call to run again. All later calls in its branch run again too. */
  readonly from?: string | undefined
  /** A call whose result an operator has changed. The code receives its outcome again. */
  readonly corrected?: CallRow | undefined
  /**
   * True if an ancestor has called `s.id()` or `s.random()`, so that the saga's input may contain such a
   * value.
   */
  readonly hasDrawnInput?: boolean
}

export function planRetry(item: JournalTree, { from, corrected, hasDrawnInput }: RetryStart = {}): RetryPlan {
  const calls = item.calls.filter(({ step }) => step !== '')
  const first = from === undefined ? corrected : findCall(calls, from)
  const refusal = from !== undefined && first === undefined ? noSuchCall(from, calls) : refusalToCut(item)
  if (refusal !== undefined)
    return {
      item,
      kept: [],
      children: [],
      repeats: [],
      reusers: [],
      reversals: [],
      undoneStarts: [],
      overtaken: [],
      refusal,
    }

  const forced = new Set(from === undefined ? [] : callsFrom(first as CallRow, calls))
  const cut = findCut(item, calls, forced, first)
  const decided = decidedBefore(cut, calls, forced)
  const hasDrawn = hasDrawnInput === true || calls.some(({ idsDrawn }) => idsDrawn > 0)
  const children: [step: string, plan: RetryPlan][] = []
  function nextVersion(row: CallRow): CallRow | undefined {
    if (row.madeAfter >= cut) return undefined
    if (isDeliveredBefore(cut, row)) return row
    if (decided.includes(row) || isLoser(row, decided)) return { ...row, deliveryOrder: 0 }
    const child = item.children.get(row.step)
    const inner = row === first && from !== row.step ? from?.slice(row.step.length + 1) : undefined
    const continues =
      child !== undefined && (inner !== undefined || (!forced.has(row) && mayContinue(child, row)))
    if (!continues) return atTheCut(item, row, forced.has(row))
    const plan = planOfChild(child, { from: inner, hasDrawnInput: hasDrawn })
    // A resumed child keeps its input. That input may contain ids from the parent's `s.id()`, which the child
    // has already used in calls that were since compensated. If none of its kept calls needs those ids, drop
    // the child, so that the parent starts it anew.
    if (hasDrawn && plan.refusal === undefined && !plan.kept.some(mayUseIds)) return undefined
    children.push([row.step, plan])
    return reopened(row)
  }
  const versions = withoutEmptyGroups(calls.map(nextVersion))
  const kept = versions.filter((row) => row !== undefined)
  const dropped = calls.filter((_, i) => versions[i] === undefined)
  const seeds = keepDraws(callerOf(item), item.calls, kept)
  if (seeds !== undefined) kept.push(seeds)
  // A job always keeps one row, which stores its first identity. That keeps its idempotency key the same
  // after a retry, which is consistent with not repeating its committed transactions.
  if (item.isJob && kept.length === 0 && !item.waitsForCode && !item.isRefusedStart)
    kept.push({
      ...begunJobRow(calls[0]?.beganAtMs ?? 0),
      caller: calls[0]?.caller ?? null,
      failedAttempts: calls[0]?.failedAttempts,
    })
  // A confirmed reservation cannot be cancelled, so the saga stays past its point of no return.
  if (kept.some(({ stage }) => stage === STAGE.confirmed))
    kept.push(markerRow('confirm', null, 0, item.calls[0]?.beganAtMs ?? 0))
  return {
    item,
    kept,
    children: children.map(([, plan]) => plan),
    repeats: [
      ...dropped.flatMap((row) => effectsOf(item, row)),
      ...children.flatMap(([step, plan]) => plan.repeats.map((inner) => `${step}/${inner}`)),
    ],
    reusers: [
      ...dropped.flatMap((row) =>
        row.stage === STAGE.compensated && seesKeptIds(seeds, row) ? row.step : [],
      ),
      ...children.flatMap(([step, plan]) => plan.reusers.map((inner) => `${step}/${inner}`)),
    ],
    reversals: [
      ...item.ofOnFailure,
      ...children.flatMap(([step, plan]) => plan.reversals.map((inner) => `${step}/${inner}`)),
    ],
    undoneStarts: [
      ...ownUndoneStart(item),
      ...dropped.flatMap(({ step }) =>
        allUndoneStarts(item.children.get(step)).map((one) => `${step}/${one}`),
      ),
      ...children.flatMap(([step, plan]) => plan.undoneStarts.map((inner) => `${step}/${inner}`)),
    ],
    overtaken: [
      ...dropped.flatMap(({ step }) => allOvertaken(item.children.get(step))),
      ...children.flatMap(([, plan]) => [...ownOvertaken(plan.item), ...plan.overtaken]),
    ],
    refusal: refusalOfChildren(item, dropped, children),
  }
}

/** A completed job is left out, because to run it again is a repeat, unless it was compensated. */
function ownOvertaken({ id, isOrdered, isOvertaken, state }: JournalTree): string[] {
  return isOrdered && isOvertaken && state !== 'completed' ? [id] : []
}

function allOvertaken(item: JournalTree | undefined): string[] {
  return item === undefined
    ? []
    : [...ownOvertaken(item), ...[...item.children.values()].flatMap(allOvertaken)]
}

function ownUndoneStart({ isJob, calls }: JournalTree): string[] {
  const hasRun = calls.some(({ kind, stage }) => kind === 'compensate' && stage === STAGE.compensated)
  return hasRun && !isJob ? [OWN_COMPENSATION] : []
}

function allUndoneStarts(item: JournalTree | undefined): string[] {
  if (item === undefined) return []
  const inner = [...item.children].flatMap(([step, child]) =>
    allUndoneStarts(child).map((one) => `${step}/${one}`),
  )
  return [...ownUndoneStart(item), ...inner]
}

/** Returns the names of the calls that have or may have an effect: this call, or the calls of its child. */
export function effectsOf(item: JournalTree, row: CallRow): string[] {
  const child = item.children.get(row.step)
  const isReversed = row.stage === STAGE.compensated
  // If the call of a child job or of a completed child is marked as compensated, the parent's `compensate`
  // function has undone all of the child's effects.
  if (child !== undefined && !(isReversed && (child.isJob || child.state === 'completed')))
    return child.calls.flatMap((inner) => effectsOf(child, inner)).map((step) => `${row.step}/${step}`)
  const hasOnlyRefusedAttempts = row.outcome === null && row.attempts > 0 && !item.isHeld
  const isRefused = row.outcome === 'refused' && !isDeclinedCommand(row)
  const isVoid = WITHOUT_EFFECT.has(row.kind) || isReversed || isRefused || hasOnlyRefusedAttempts
  return isVoid ? [] : [row.step]
}

const WAITS: ReadonlySet<CallKind> = new Set(['sleep', 'receive'])
const WITHOUT_EFFECT: ReadonlySet<CallKind> = new Set([
  ...WAITS,
  'all',
  'race',
  'patch',
  'compensate',
  'confirm',
  'seeds',
  'not-run',
  'given-up',
])

// --- the cut -----------------------------------------------------------------------------------------------

/**
 * Returns the *cut*, the point from which a retry runs the saga again: the `deliveryOrder` of the first
 * outcome that the code must receive anew, or Infinity.
 */
function findCut(
  item: JournalTree,
  calls: readonly CallRow[],
  forced: ReadonlySet<CallRow>,
  first: CallRow | undefined,
): number {
  const enclosing = calls.filter((row) => first !== undefined && isUnder(first, row))
  const chosen = first === undefined ? culpritOf(item, calls) : [first, ...forced, ...enclosing]
  let cut = firstDelivery([...chosen, ...looseEnds(item, calls, first)])
  // The code relies on the effect of each success that it has received. So move the restart point (the cut)
  // back before any success that was compensated, until none is left. The losers of a race do not count,
  // unless the cut makes that race run again.
  for (;;) {
    const races = decidedBefore(cut, calls, forced).filter(({ kind }) => kind === 'race')
    const reversed = calls.filter(
      (row) => row.stage === STAGE.compensated && row.outcome === 'done' && !isLoser(row, races),
    )
    if (firstDelivery(reversed) >= cut) return cut
    cut = firstDelivery(reversed)
  }
}

/** Returns the call whose error has ended the saga. Empty if the code has thrown an error of its own. */
function culpritOf({ reason }: JournalTree, calls: readonly CallRow[]): CallRow[] {
  const { position } = parseError(reason ?? '') as Reason
  return calls.filter((row) => row.position === position && hasFailed(row))
}

/**
 * Returns additional calls that must run again, because their outcomes may have made the code fail, and
 * repeating them does no harm:
 * - A failed call, unless the code has caused an effect after receiving that failure. A saga that fell back
 *   to a second card must not charge the first one now.
 * - A sleep or a receive after which the code threw an error without causing any other effect. The code
 *   probably used that wait as a timeout.
 */
function looseEnds(item: JournalTree, calls: readonly CallRow[], first: CallRow | undefined): CallRow[] {
  const withEffect = calls.filter((row) => effectsOf(item, row).length > 0)
  const failures = calls.filter((row) => hasFailed(row) || (row.kind === 'all' && row.result !== null))
  const hasThrown =
    first === undefined && item.state === 'failed' && parseError(item.reason ?? '').code !== 'WORK_TIMEOUT'
  const waits = hasThrown ? calls.filter(({ kind }) => WAITS.has(kind)) : []
  const races = calls.filter(({ kind, result }) => kind === 'race' && result !== null)
  return [
    ...deliveredAfter(first === undefined ? withEffect : [...withEffect, first], failures),
    ...deliveredAfter([...withEffect, ...failures.filter((row) => !isLoser(row, races))], waits),
  ].filter((row) => !isLoser(row, races))
}

/** Returns those of `rows` whose outcome was delivered after the code had made every call in `made`. */
function deliveredAfter(made: readonly CallRow[], rows: readonly CallRow[]): CallRow[] {
  const last = made.reduce((order, { madeAfter }) => Math.max(order, madeAfter), 0)
  return rows.filter(({ deliveryOrder }) => deliveryOrder > last)
}

/**
 * Returns the calls of `s.all` and `s.race` whose decision (which branch won, or failed first) survives the
 * retry. A decision survives if the call returned to the code before `cut`, the point from which the retry
 * runs the saga again. For a race, it is enough that everything in its branches happened before the cut.
 */
function decidedBefore(cut: number, calls: readonly CallRow[], forced: ReadonlySet<CallRow>): CallRow[] {
  return calls.filter((group) => {
    if (!isGroup(group) || group.result === null) return false
    if (isDeliveredBefore(cut, group)) return true
    const inner = group.kind === 'race' ? calls.filter((row) => isUnder(row, group)) : []
    return (
      inner.some((row) => row.deliveryOrder > 0 && !isLoser(row, [group])) &&
      inner.every((row) => row.madeAfter < cut && row.deliveryOrder < cut && !forced.has(row))
    )
  })
}

// --- calls at the cut --------------------------------------------------------------------------------------

/**
 * Handles a call that was still open at the cut, the point from which the retry runs the saga again. Returns
 * the row with which the call continues, or undefined if the row is dropped and the call is made anew.
 */
function atTheCut(item: JournalTree, row: CallRow, isForced: boolean): CallRow | undefined {
  // The item waits for matching code, and the new code may not make this call at all. A kept row would be
  // another mismatch.
  if (isForced && item.waitsForCode) return undefined
  // Keep the row of `s.patched`. Without it, later rows of its branch would make the replay take the path of
  // the old code.
  if (row.kind === 'patch') return row
  if (isGroup(row)) return isForced ? undefined : reopened(row)
  if (row.kind === 'child') {
    const child = item.children.get(row.step)
    const isLost =
      child === undefined ? row.outcome !== 'done' : child.state !== 'completed' && child.hasEnded
    if (isForced || isLost || row.stage === STAGE.compensated || row.result === INPUT_REJECTED)
      return undefined
    return row.outcome === 'done' ? { ...row, deliveryOrder: 0 } : reopened(row)
  }
  if (effectsOf(item, row).length === 0 || isDeclinedCommand(row)) return undefined
  if (row.outcome === 'done') return isForced ? undefined : { ...row, deliveryOrder: 0 }
  // In an unfinished saga, the compensation of a failed call may be in flight. The call cannot continue under
  // the same idempotency key then, so it is made anew.
  return row.stage === STAGE.settled && !item.hasEnded ? undefined : reopened(row)
}

function reopened(row: CallRow): CallRow {
  return {
    ...row,
    deliveryOrder: 0,
    stage: STAGE.begun,
    outcome: isGroup(row) || row.kind === 'child' ? null : 'failed',
    result: null,
    attempts: 0,
    failures: 0,
    dueAtMs: null,
    settledAtMs: null,
    finishedAtMs: null,
  }
}

/**
 * Drops the row of each `s.all` or `s.race` that runs again, if the retry keeps none of the calls in its
 * branches. Keeping that row would only prevent earlier calls of `s.id()` and `s.random()` from getting new
 * values.
 */
function withoutEmptyGroups(versions: readonly (CallRow | undefined)[]): (CallRow | undefined)[] {
  const isOpenGroup = (row: CallRow): boolean => isGroup(row) && row.stage === STAGE.begun
  const others = versions.filter((row): row is CallRow => row !== undefined && !isOpenGroup(row))
  return versions.map((row) =>
    row !== undefined && isOpenGroup(row) && !others.some((inner) => isUnder(inner, row)) ? undefined : row,
  )
}

function mayContinue(child: JournalTree, call: CallRow): boolean {
  // The parent has compensated this job. The job cannot continue, because its idempotency key and its
  // committed transactions would make it skip the work that was reversed.
  if (child.isJob && call.stage === STAGE.compensated) return false
  // The fix may be in the parent, which then passes another input.
  if (call.result === INPUT_REJECTED) return false
  return child.hasEnded && child.state !== 'completed' && refusalToCut(child) === undefined
}

function planOfChild(child: JournalTree, start: RetryStart): RetryPlan {
  const plan = planRetry(child, start)
  return child.hasEnded ? plan : { ...plan, refusal: `it has not finished; retry "${child.id}" itself` }
}

// --- refusals ----------------------------------------------------------------------------------------------

/**
 * Returns why the item cannot be retried, or undefined. A retry needs a journal that shows for each call
 * whether its effect is still there.
 */
function refusalToCut({ calls, hasEnded, reason }: JournalTree): string | undefined {
  if (parseError(reason ?? '').name === ABANDONED) return 'it was abandoned'
  const isReversing = calls.some(
    ({ kind, stage, attempts }) => kind === 'compensate' || (stage === STAGE.settled && attempts > 0),
  )
  const { phase = 'do' } = parseError(reason ?? '') as { phase?: string }
  return !hasEnded && (isReversing || !['do', 'try'].includes(phase))
    ? 'it has not finished a compensation or confirmation'
    : undefined
}

function refusalOfChildren(
  item: JournalTree,
  dropped: readonly CallRow[],
  children: readonly [string, RetryPlan][],
): string | undefined {
  const unfinished = dropped
    .map(({ step }) => item.children.get(step))
    .find((child) => child?.hasEnded === false)
  if (unfinished !== undefined) return `its child "${unfinished.id}" has not finished`
  const [step, plan] = children.find(([, { refusal }]) => refusal !== undefined) ?? []
  return plan && `in the child "${step}", ${plan.refusal}`
}

function noSuchCall(step: string, calls: readonly CallRow[]): string {
  const names = calls.slice(0, 20).map((row) => `"${row.step}"`)
  const list = calls.length > names.length ? [...names, '…'] : names
  return `it has not made a call named "${step}"; its calls are ${list.join(', ') || 'none yet'}`
}

// --- rows --------------------------------------------------------------------------------------------------

/** Finds the call with this name, or the call of the child that has made it. */
function findCall(calls: readonly CallRow[], name: string): CallRow | undefined {
  return calls.find(({ kind, step }) => step === name || (kind === 'child' && name.startsWith(`${step}/`)))
}

/** Returns the call, the later calls of its branch, and the calls in their branches. */
function callsFrom(first: CallRow, calls: readonly CallRow[]): CallRow[] {
  const path = first.position.slice(0, first.position.lastIndexOf('/') + 1)
  const numberOf = ({ position }: CallRow): number =>
    position.startsWith(path) ? Number(position.slice(path.length)) : Number.NaN
  const later = calls.filter((row) => numberOf(row) >= numberOf(first))
  const groups = later.filter(isGroup)
  return [...later, ...calls.filter((row) => groups.some((group) => isUnder(row, group)))]
}

function firstDelivery(calls: readonly CallRow[]): number {
  return calls.reduce((first, { deliveryOrder }) => Math.min(first, deliveryOrder || Infinity), Infinity)
}

function isDeliveredBefore(cut: number, { deliveryOrder }: CallRow): boolean {
  return deliveryOrder > 0 && deliveryOrder < cut
}

function hasFailed({ stage, outcome }: CallRow): boolean {
  return stage !== STAGE.begun && outcome !== 'done'
}

function isGroup({ kind }: CallRow): boolean {
  return kind === 'all' || kind === 'race'
}

function isUnder(row: CallRow, group: CallRow): boolean {
  return row.step.startsWith(`${group.step}/`)
}

/**
 * True if the call is in a branch that has lost: one of the `decided` calls of `s.race` or `s.all` has
 * aborted that branch.
 */
function isLoser(row: CallRow, decided: readonly CallRow[]): boolean {
  return decided.some(
    (group) =>
      isUnder(row, group) && !row.step.startsWith(`${group.step}/${JSON.parse(group.result as string)}/`),
  )
}
