import { canonical, plural } from 'holdfast/internal'
import { formatHistoryValue } from '../format-value.ts'
import type { Anomaly, InvolvedOperation, LongestPrefix } from '../verdict.ts'
import { endOfLongestPrefix } from './longest-prefix.ts'
import { showObserved } from './observed.ts'
import type { Operation } from './operation.ts'
import type { FastFailure } from './unique-register.ts'

const INVOLVED_MAX = 24

/** Converts the failure of a fast check to an anomaly. Adds the longest linearizable prefix, if known. */
export function explainFault(
  operations: readonly Operation[],
  { explanation, operations: involved }: FastFailure,
  {
    holds,
    unit,
  }: { readonly holds: (prefix: readonly Operation[]) => boolean | undefined; readonly unit: string },
): Anomaly {
  const end = endOfLongestPrefix(operations, involved, holds)
  const prefix = end === undefined ? undefined : prefixBefore(operations, end, unit)
  const prefixText =
    prefix === undefined
      ? ''
      : ` The longest linearizable prefix ends just before the response to ${describe(operations[end as number] as Operation, unit)}, after ${plural(prefix.operations, 'operation')}.`
  return {
    type: 'nonlinearizable',
    explanation: `${describe(operations[involved[0] as number] as Operation, unit)}: ${explanation}${prefixText}`,
    operations: involved.map((i) => toInvolvedOperation(operations[i] as Operation, unit)),
    ...(prefix && { prefix }),
  }
}

function prefixBefore(operations: readonly Operation[], index: number, unit: string): LongestPrefix {
  const end = operations[index] as Operation
  return {
    before: toInvolvedOperation(end, unit),
    operations: operations.filter((o) => o.completedAt < end.completedAt).length,
  }
}

/** Converts a failed search to an anomaly. Includes earlier and concurrent operations as context. */
export function explainStuck(
  operations: readonly Operation[],
  index: number,
  {
    states,
    endsPrefix,
    unit,
  }: {
    /** The possible states of the object at the operation's response. Empty if they are unknown. */
    readonly states: readonly unknown[]
    /** True if this operation's response is known to be the first invalid event. */
    readonly endsPrefix: boolean
    readonly unit: string
  },
): Anomaly {
  const stuck = operations[index] as Operation
  const ended = operations.filter((o) => o.completedAt < stuck.completedAt)
  const open = operations.filter(
    (o) => o !== stuck && o.invokedAt < stuck.completedAt && o.completedAt > stuck.completedAt,
  )
  const before = [...ended].sort((a, b) => b.completedAt - a.completedAt).slice(0, INVOLVED_MAX / 2)
  const shownStates = [...new Set(states.map((s) => showState(s)))]
  const statesText =
    shownStates.length === 0
      ? ''
      : ` At that point, the state can be ${new Intl.ListFormat('en', { type: 'disjunction' }).format(shownStates)}.`
  const prefixText =
    ended.length === 0
      ? 'no operation had completed by then, and no operation in flight explains the result'
      : `the history up to that point (${plural(ended.length, 'operation')}) has a valid order`
  return {
    type: 'nonlinearizable',
    explanation: `${describe(stuck, unit)} cannot be linearized.${endsPrefix ? ` The longest linearizable prefix ends just before its response: ${prefixText}.` : ''}${statesText}`,
    operations: [stuck, ...before.reverse(), ...open.slice(0, INVOLVED_MAX / 2)].map((o) =>
      toInvolvedOperation(o, unit),
    ),
    ...(endsPrefix ? { prefix: prefixBefore(operations, index, unit) } : {}),
  }
}

function showState(state: unknown): string {
  return showObserved(state, (s) =>
    formatHistoryValue(s instanceof Set ? [...s].map((e) => JSON.parse(e)) : s),
  )
}

/** Returns a description such as `read → 2 of process 3 (lines 4 to 9)`. */
function describe(operation: Operation, unit: string): string {
  const { process, invokedLine, completedLine, known } = operation
  const where = known ? `${unit}s ${invokedLine} to ${completedLine}` : `from ${unit} ${invokedLine}`
  return `${showOperation(operation)} of process ${process} (${where})`
}

function showOperation({ f, input, output, known }: Operation): string {
  const call = input === undefined || input === null ? f : `${f} ${formatHistoryValue(input)}`
  if (!known) return `${call} → ?`
  if (output === input || output === undefined || canonical(output) === canonical(input)) {
    return input === null || input === undefined ? `${f} → nil` : call
  }
  return `${call} → ${formatHistoryValue(output)}`
}

function toInvolvedOperation(operation: Operation, unit: string): InvolvedOperation {
  return {
    name: `${unit} ${operation.invokedLine}`,
    session: String(operation.process),
    status: operation.known ? 'ok' : 'info',
    operations: [showOperation(operation)],
    invokedAt: operation.invokedAt,
    ...(operation.known ? { completedAt: operation.completedAt } : {}),
  }
}
