/**
 * Decides what the retry of a failed saga does with each row of its journal. Uses no clock and no I/O.
 *
 * A call *has an effect* if it is done or its outcome is unknown, and it was not compensated. A child has the
 * effects of its calls. Invariant: a call with an effect is never forgotten, so it never gets a second key.
 *
 * Keeping the row is not enough. The code must also arrive at the same call again, with the same meaning:
 * - If the code made a call with an effect after it had received a failure, the failure stays. Otherwise a
 *   saga that fell back to a second card would now charge the first card too. The same holds for the winner
 *   of a race.
 * - Concurrent code numbers its calls in the order in which earlier calls return. If those run again, the
 *   order can change, and one seller would get the row of another. Such a retry is refused. Branches of
 *   `s.all` number their calls separately, and are not affected.
 *
 * @see docs/design/0049-retries-and-callbacks.md
 */
import { type CallKind, type CallRow, NOT_REACHED, type SagaRow, STAGE } from './rows.ts'

/** The journal of a saga, with those of its descendants. */
export interface JournalTree extends Pick<SagaRow, 'id' | 'incarnation' | 'state'> {
  readonly calls: readonly CallRow[]
  /** By the name of their call. A child is `unknown` if it was deleted or forked, or has not ended. */
  readonly children: ReadonlyMap<string, JournalTree | 'unknown'>
}

export interface RetryPlan {
  /** The journal of the new incarnation. */
  readonly kept: readonly CallRow[]
  /** Why the retry is unsafe or useless. Names the call. */
  readonly refusal: string | undefined
}

/** The `result` of a call whose child is retried when the parent reaches the call. */
export const RETRY_CHILD = '"retry"'

type Verdict = 'keep' | 'reopen' | 'forget'

const WITHOUT_EFFECT: ReadonlySet<CallKind> = new Set([
  'sleep',
  'receive',
  'all',
  'race',
  'patch',
  'compensate',
  'confirm',
  'order',
])

/** Returns the names of the calls that have or may have an effect: this call, or the calls of its child. */
export function effectsOf(tree: JournalTree, row: CallRow): string[] {
  const child = unfinishedChild(tree, row)
  if (child === 'unknown') return [row.step]
  if (child !== undefined)
    return child.calls.flatMap((inner) => effectsOf(child, inner)).map((step) => `${row.step}/${step}`)
  const isVoid = WITHOUT_EFFECT.has(row.kind) || row.stage === STAGE.compensated || row.outcome === 'refused'
  return isVoid ? [] : [row.step]
}

export function planRetry(tree: JournalTree): RetryPlan {
  const calls = tree.calls.filter(({ step }) => step !== '')
  const effects = new Set(calls.filter((row) => effectsOf(tree, row).length > 0))
  const verdicts = judge(calls, effects)
  const again = calls.filter((row) => verdicts.get(row) !== 'keep')
  // The recorded order ends at the first delivery that the new incarnation has to make again.
  const untilOrder = firstDelivery(again)
  const unordered = unorderedCalls(calls, untilOrder)
  const kept = calls
    .filter((row) => verdicts.get(row) !== 'forget' && !unordered.has(row))
    .map((row) => ({
      ...(verdicts.get(row) === 'reopen' ? reopened(row, unfinishedChild(tree, row)) : row),
      deliveryOrder: row.deliveryOrder < untilOrder ? row.deliveryOrder : 0,
      madeAfter: row.madeAfter < untilOrder ? row.madeAfter : NOT_REACHED,
    }))
  // A fork needs its original's order until it has reached the calls that it took over.
  if (hasUnreachedCalls(calls)) kept.push(...tree.calls.filter(({ kind }) => kind === 'order'))
  const endangered = [...effects].find((row) => unordered.has(row))
  const refusal = endangered
    ? `"${endangered.step}" was not compensated, and could be repeated if concurrent calls end in another order`
    : (refusalOfChildren(tree, again) ?? futility(tree, again, effects))
  return { kept, refusal }
}

/** Ignores the rows that stay marked after the code has passed them, because nothing writes them again. */
function hasUnreachedCalls(calls: readonly CallRow[]): boolean {
  const decided = calls.filter((row) => isGroup(row) && row.result !== null)
  return calls.some((row) => row.madeAfter === NOT_REACHED && row.kind !== 'patch' && !isLoser(row, decided))
}

function judge(calls: readonly CallRow[], effects: ReadonlySet<CallRow>): Map<CallRow, Verdict> {
  const ledToEffect = precedes(effects)
  // A wait is not repeated if the saga failed only later.
  const isPast = precedes([...effects, ...calls.filter(hasFailed)])
  const stays = (row: CallRow): boolean =>
    row.madeAfter === NOT_REACHED ||
    (WITHOUT_EFFECT.has(row.kind) && row.kind !== 'all' ? isPast : ledToEffect)(row)
  const decided = calls.filter((row) => isGroup(row) && row.result !== null)
  const final = decided.filter(stays)
  const hasLost = (row: CallRow): boolean => isLoser(row, final)
  // After this delivery, the code may take another path. No call with an effect was made after it.
  const turn = firstDelivery(
    [...decided, ...calls.filter(hasFailed)].filter((row) => !stays(row) && !hasLost(row)),
  )

  function withEffect(row: CallRow): Verdict {
    if (hasLost(row)) return 'keep'
    if (hasFailed(row)) return stays(row) ? 'keep' : 'reopen'
    return row.stage === STAGE.begun || row.stage === STAGE.compensated ? 'reopen' : 'keep'
  }
  function withoutEffect(row: CallRow): Verdict {
    if (row.madeAfter >= turn && !ledToEffect(row)) return 'forget'
    if (isGroup(row)) return stays(row) ? 'keep' : 'reopen'
    if (row.kind === 'patch') return 'keep'
    return (hasFailed(row) || WITHOUT_EFFECT.has(row.kind)) && stays(row) && !hasLost(row) ? 'keep' : 'forget'
  }
  return new Map(calls.map((row) => [row, effects.has(row) ? withEffect(row) : withoutEffect(row)]))
}

export function reopened(row: CallRow, child?: JournalTree | 'unknown'): CallRow {
  return {
    ...row,
    stage: STAGE.begun,
    outcome: isGroup(row) || row.kind === 'child' ? null : 'failed',
    result: child === undefined ? null : RETRY_CHILD,
    attempts: 0,
    failures: 0,
    dueAtMs: null,
    settledAtMs: null,
    finishedAtMs: null,
  }
}

/** Returns the calls whose position depends on the order of the deliveries from `untilOrder` on. */
function unorderedCalls(calls: readonly CallRow[], untilOrder: number): Set<CallRow> {
  const unordered = new Set<CallRow>()
  const interleaved = new Set<string>()
  const openByPath = new Map<string, CallRow[]>()
  for (const row of calls
    .filter(({ madeAfter }) => madeAfter !== NOT_REACHED)
    .sort((a, b) => a.madeAfter - b.madeAfter)) {
    const path = pathOf(row)
    const open = openByPath.get(path) ?? []
    while (open[0] !== undefined && (open[0].deliveryOrder || Infinity) <= row.madeAfter) open.shift()
    if (row.madeAfter >= untilOrder && (open[0]?.madeAfter ?? Infinity) < row.madeAfter) interleaved.add(path)
    if ([...interleaved].some((outer) => path.startsWith(outer))) unordered.add(row)
    if (row.deliveryOrder > 0 || isGroup(row) || !WITHOUT_EFFECT.has(row.kind)) open.push(row)
    openByPath.set(path, open)
  }
  return unordered
}

function refusalOfChildren(tree: JournalTree, again: readonly CallRow[]): string | undefined {
  for (const row of again) {
    const child = unfinishedChild(tree, row)
    if (child === 'unknown') return `the child "${row.step}" was deleted or forked, or has not ended`
    const refusal = child && planRetry(child).refusal
    if (refusal !== undefined) return `in the child "${row.step}", ${refusal}`
  }
  return undefined
}

/** Finds out whether the code would only receive the outcomes again that have made it fail. */
function futility(
  { state, calls }: JournalTree,
  again: readonly CallRow[],
  effects: ReadonlySet<CallRow>,
): string | undefined {
  const last = [...effects].at(-1)
  if (state !== 'failed' || last === undefined) return undefined
  const ledToEffect = precedes(effects)
  // A winner that keeps all its results wins again at once.
  const endsAlike = (row: CallRow): boolean =>
    row.kind === 'race' && row.result !== null && !again.some(({ step }) => isInDecidingBranch(step, row))
  const groups = calls.filter((row) => isGroup(row) && (ledToEffect(row) || endsAlike(row)))
  const fresh = again.filter(
    (row) => !ledToEffect(row) && !groups.some(({ step }) => row.step.startsWith(`${step}/`)),
  )
  if (fresh.some(hasFailed)) return undefined
  const failed = calls.findLast((row) => hasFailed(row) && ledToEffect(row))
  if (failed !== undefined)
    return `"${failed.step}" cannot run again, because the code went on to "${last.step}", which was not compensated`
  if (fresh.some((row) => !isGroup(row) && row.kind !== 'receive')) return undefined
  return `the code failed after "${last.step}", which keeps its result`
}

/** Returns the call's child, unless that child has completed. */
function unfinishedChild({ children }: JournalTree, { step }: CallRow): JournalTree | 'unknown' | undefined {
  const child = children.get(step)
  return child !== 'unknown' && child?.state === 'completed' ? undefined : child
}

/** Returns a test for calls whose outcome the code had received when it made one of the `later` calls. */
export function precedes(later: Iterable<CallRow>): (row: CallRow) => boolean {
  const last = Math.max(0, ...[...later].map(({ madeAfter }) => madeAfter))
  // A call that was kept but not reached has no place in the order. It follows the outcomes that were kept with it.
  const unreached = [...later].filter(({ madeAfter }) => madeAfter === NOT_REACHED)
  const lastMs = Math.max(...unreached.map((row) => row.settledAtMs ?? row.beganAtMs))
  return ({ deliveryOrder, caller, settledAtMs }) =>
    (deliveryOrder > 0 && deliveryOrder <= last) || (caller !== null && (settledAtMs ?? Infinity) <= lastMs)
}

export function firstDelivery(calls: readonly CallRow[]): number {
  return Math.min(...calls.map(({ deliveryOrder }) => deliveryOrder || Infinity))
}

export function pathOf({ position }: CallRow): string {
  return position.slice(0, position.lastIndexOf('/') + 1)
}

export function hasFailed({ stage, outcome }: CallRow): boolean {
  return stage !== STAGE.begun && outcome !== 'done'
}

export function isGroup({ kind }: CallRow): boolean {
  return kind === 'all' || kind === 'race'
}

/** True if the call is in a branch that one of these groups has closed. */
export function isLoser({ step }: CallRow, decided: readonly CallRow[]): boolean {
  return decided.some((group) => step.startsWith(`${group.step}/`) && !isInDecidingBranch(step, group))
}

function isInDecidingBranch(step: string, group: CallRow): boolean {
  return step.startsWith(`${group.step}/${JSON.parse(group.result as string)}/`)
}
