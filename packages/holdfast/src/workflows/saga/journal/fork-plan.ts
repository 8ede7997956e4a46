/**
 * Decides which rows of a journal a fork copies. Uses no clock and no I/O.
 *
 * Compensated calls run again, and the code must then arrive at the kept calls with the same meaning. A failure
 * that led to them therefore stays, and concurrent calls end in their original order. Otherwise one seller
 * would get the row of another.
 */
import { firstDelivery, hasFailed, isGroup, isLoser, pathOf, precedes, reopened } from './retry-plan.ts'
import { type CallRow, markerRow, NOT_REACHED, originalOrder, STAGE } from './rows.ts'

/** Returns the journal of a fork that continues at the call `from`, or after the last call. */
export function planFork(journal: readonly CallRow[], from: string | undefined): CallRow[] {
  const hasCompensated = journal.some(({ kind }) => kind === 'compensate')
  if (!hasCompensated && from === undefined) return [...journal]
  const calls = journal.filter(({ kind }) => kind !== 'compensate' && kind !== 'order')
  const start = calls.find(({ step }) => step === from)
  const earlier = start ? callsBefore(start, calls) : calls
  // If only single calls were compensated, such as the losers of `s.race`, keep their rows. The replay
  // needs these rows to take the same path through the code.
  const stands = (row: CallRow): boolean => !hasCompensated || row.stage !== STAGE.compensated
  const ledOn = precedes([
    ...earlier.filter((row) => stands(row) && !hasFailed(row)),
    ...(start ? [start] : []),
  ])
  // Without `from`, the fork of a failed saga is meant to repeat the call that failed.
  const last = start ? undefined : calls.findLast(hasFailed)
  const stays = (row: CallRow): boolean => !isReached(row) || (ledOn(row) && (row !== last || stands(row)))
  const decided = earlier.filter((row) => isGroup(row) && row.result !== null)
  // An `s.all` that still names its failed branch would fail again, even if that branch succeeds.
  const open = new Set(decided.filter((row) => row.kind === 'all' && !stays(row)))
  const final = decided.filter((row) => !open.has(row))
  function isKept(row: CallRow): boolean {
    // A sleep that never ended was a time limit, and would be over before its rival runs again.
    if (row.kind === 'sleep' && hasCompensated) return row.deliveryOrder > 0 || !isReached(row)
    return hasFailed(row) && !isLoser(row, final) ? stays(row) : stands(row)
  }
  const kept = new Set(earlier.filter(isKept))
  const untilOrder = firstDelivery(calls.filter((row) => !kept.has(row) || open.has(row)))
  const copies = [...kept].map((row) => ({
    ...(open.has(row) ? reopened(row) : row),
    deliveryOrder: row.deliveryOrder < untilOrder ? row.deliveryOrder : 0,
    // A stuck saga may still owe the compensation of a call, so its code must reach that call.
    madeAfter: hasCompensated && row.madeAfter >= untilOrder ? NOT_REACHED : row.madeAfter,
  }))
  return copies.every(isReached) ? copies : [...copies, orderRow(journal)]
}

/** Lists the deliveries. If the original is a fork too, adds those that it has not reached. */
function orderRow(journal: readonly CallRow[]): CallRow {
  const delivered = journal
    .filter((row) => row.deliveryOrder > 0)
    .sort((a, b) => a.deliveryOrder - b.deliveryOrder)
  const positions = new Set([...delivered.map((row) => row.position), ...originalOrder(journal)])
  return markerRow('order', JSON.stringify([...positions]), 0, journal[0]?.beganAtMs ?? 0)
}

function callsBefore(start: CallRow, calls: readonly CallRow[]): CallRow[] {
  const groups = calls.filter(isGroup)
  const later = new Set(calls.filter((row) => !isBefore(row, start, groups)))
  const isDiverted = calls.filter(precedes([start])).some((row) => row.caller === null && hasFailed(row))
  // If only repeated calls are left out, the code still leads to the calls that the original has not reached.
  const isSamePath =
    isReached(start) && !isDiverted && [...later].every((row) => row.caller === null || !isReached(row))
  return calls.filter((row) => !later.has(row) || (isSamePath && !isReached(row)))
}

function isReached({ madeAfter }: CallRow): boolean {
  return madeAfter !== NOT_REACHED
}

/** A call that was kept but not reached has an outdated `beginOrder`, so its position decides. */
function isBefore(row: CallRow, start: CallRow, groups: readonly CallRow[]): boolean {
  if (isReached(row) && isReached(start)) return row.beginOrder < start.beginOrder
  const outwards = (call: CallRow): CallRow[] => [
    call,
    ...groups.filter(({ step }) => call.step.startsWith(`${step}/`)),
  ]
  const numberOf = (call: CallRow): number => Number(call.position.slice(pathOf(call).length))
  for (const a of outwards(row))
    for (const b of outwards(start)) if (a !== b && pathOf(a) === pathOf(b)) return numberOf(a) < numberOf(b)
  // One of the two contains the other, or they are in concurrent branches.
  return !outwards(row).includes(start)
}
