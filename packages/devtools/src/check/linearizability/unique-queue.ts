// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import { formatHistoryValue } from '../format-value.ts'
import type { Operation } from './operation.ts'
import type { FastCheckResult, FastFailure } from './unique-register.ts'
import { sortedBy, ValueIds } from './unique-values.ts'

/** The values of a queue, in columns that are indexed by value id. Times are positions in the history. */
interface Values {
  readonly count: number
  /** The index of each value's enqueue and dequeue. A missing dequeue is -1. */
  readonly enqueueOf: Int32Array
  readonly dequeueOf: Int32Array
  /** The interval of each enqueue. The end is infinite if the enqueue got no response. */
  readonly enqueueStart: Float64Array
  readonly enqueueEnd: Float64Array
  /** The interval of each dequeue. Both bounds are infinite if the value was never dequeued. */
  readonly dequeueStart: Float64Array
  readonly dequeueEnd: Float64Array
}

/** A dequeue that found the queue empty at some instant between `from` and `until`. */
interface EmptyDequeue {
  readonly operation: number
  readonly from: number
  readonly until: number
}

/**
 * Checks a queue in O(n log n) if each value is enqueued once (Henzinger, Sezgin and Vafeiadis,
 * "Aspect-oriented linearizability proofs", CONCUR 2013). The history is linearizable unless:
 * - a value is dequeued without an earlier enqueue;
 * - a value is dequeued twice;
 * - two values are dequeued out of order (checked only with `ordered`);
 * - a dequeue returns "empty" although the queue was never empty during that operation.
 *
 * A dequeue without a response can explain a missing value (see `assignLostDequeues`). If an "empty" result
 * remains unexplained after all missing values are assigned, the general search must decide.
 */
export function checkUniqueQueue(
  operations: readonly Operation[],
  { ordered }: { readonly ordered: boolean } = { ordered: true },
): FastCheckResult {
  const size = operations.length
  const numbers = new ValueIds(size)
  const enqueueOf = new Int32Array(size)
  const unanswered: number[] = []
  let count = 0
  for (let i = 0; i < size; i++) {
    const { f, input, known } = operations[i]!
    if (f === 'dequeue') {
      if (!known) unanswered.push(i)
      continue
    }
    if (f !== 'enqueue' || input === null || input === undefined) return undefined
    if (!numbers.add(input, count)) return undefined
    enqueueOf[count++] = i
  }
  const values = valueColumns(operations, enqueueOf.subarray(0, count))
  const empties: EmptyDequeue[] = []
  for (let i = 0; i < size; i++) {
    const operation = operations[i]!
    const { f, output, known } = operation
    if (f !== 'dequeue' || !known) continue
    if (output === null || output === undefined) {
      empties.push({ operation: i, from: operation.invokedAt, until: operation.completedAt })
      continue
    }
    const v = numbers.of(output)
    const failure = checkDequeue(values, v, i, operation)
    if (failure !== null) return failure
    take(values, v, i, operation)
  }
  const isAssigned =
    unanswered.length === 0 || assignLostDequeues(operations, values, { empties, unanswered, ordered })
  const wrong = ordered ? outOfOrder(operations, values) : null
  if (wrong !== null) return wrong
  const falseEmpty = findFalseEmpty(operations, values, empties)
  return falseEmpty !== null && unanswered.length > 0 && isAssigned ? undefined : falseEmpty
}

/** Checks that dequeue `i` may return value `v`. A negative `v` stands for a value that nobody enqueued. */
function checkDequeue(values: Values, v: number, i: number, operation: Operation): FastFailure | null {
  const { output } = operation
  const { enqueueOf } = values
  if (v < 0)
    return {
      explanation: `It dequeued ${formatHistoryValue(output)}, which was never enqueued.`,
      operations: [i],
    }
  if (operation.completedAt < values.enqueueStart[v]!) {
    return {
      explanation: `It dequeued ${formatHistoryValue(output)} before that value was enqueued.`,
      operations: [i, enqueueOf[v]!],
    }
  }
  if (values.dequeueOf[v]! >= 0) {
    return {
      explanation: `${formatHistoryValue(output)} was dequeued twice.`,
      operations: [enqueueOf[v]!, values.dequeueOf[v]!, i],
    }
  }
  return null
}

function valueColumns(operations: readonly Operation[], enqueueOf: Int32Array): Values {
  const count = enqueueOf.length
  const values: Values = {
    count,
    enqueueOf,
    dequeueOf: new Int32Array(count).fill(-1),
    enqueueStart: new Float64Array(count),
    enqueueEnd: new Float64Array(count),
    dequeueStart: new Float64Array(count).fill(Number.POSITIVE_INFINITY),
    dequeueEnd: new Float64Array(count).fill(Number.POSITIVE_INFINITY),
  }
  for (let v = 0; v < count; v++) {
    const { invokedAt, completedAt } = operations[enqueueOf[v]!]!
    values.enqueueStart[v] = invokedAt
    values.enqueueEnd[v] = completedAt
  }
  return values
}

function take(values: Values, v: number, i: number, { invokedAt, completedAt }: Operation): void {
  values.dequeueOf[v] = i
  values.dequeueStart[v] = invokedAt
  values.dequeueEnd[v] = completedAt
}

/**
 * Explains missing values by assigning each of them to a dequeue without a response. Handles the earliest
 * deadline first. Returns false if too few such dequeues started in time, which makes the history invalid.
 */
function assignLostDequeues(
  operations: readonly Operation[],
  values: Values,
  {
    empties,
    unanswered,
    ordered,
  }: {
    readonly empties: readonly EmptyDequeue[]
    readonly unanswered: readonly number[]
    readonly ordered: boolean
  },
): boolean {
  // Each deadline means that all values enqueued before `from` must be gone by `until`. An "empty" result
  // sets a deadline. In an ordered queue, each dequeued value sets one too.
  const deadlines: { from: number; until: number }[] = empties.map(({ from, until }) => ({ from, until }))
  const left: { value: number; from: number; until: number }[] = []
  for (let v = 0; v < values.count; v++) {
    if (values.dequeueOf[v]! >= 0) {
      if (ordered) deadlines.push({ from: values.enqueueStart[v]!, until: values.dequeueEnd[v]! })
    } else if (values.enqueueEnd[v] !== Number.POSITIVE_INFINITY)
      left.push({ value: v, from: values.enqueueEnd[v]!, until: Number.POSITIVE_INFINITY })
  }
  deadlines.sort((a, b) => b.from - a.from)
  left.sort((a, b) => b.from - a.from)
  let next = 0
  let earliest = Number.POSITIVE_INFINITY
  for (const remaining of left) {
    while (next < deadlines.length && deadlines[next]!.from > remaining.from)
      earliest = Math.min(earliest, deadlines[next++]!.until)
    remaining.until = earliest
  }
  const urgent = left
    .filter(({ until }) => until !== Number.POSITIVE_INFINITY)
    .sort((a, b) => a.until - b.until)
  const takers = [...unanswered].sort((a, b) => operations[a]!.invokedAt - operations[b]!.invokedAt)
  for (const [n, { value, until }] of urgent.entries()) {
    const taker = takers[n]
    if (taker === undefined || operations[taker]!.invokedAt > until) return false
    take(values, value, taker, operations[taker]!)
  }
  return true
}

/** Finds a value that was dequeued while an older value was still in the queue. */
function outOfOrder(operations: readonly Operation[], values: Values): FastCheckResult {
  const { count, enqueueOf, dequeueOf, enqueueStart, enqueueEnd, dequeueStart, dequeueEnd } = values
  const byAnswer = sortedValues(count, enqueueEnd, (v) => enqueueEnd[v] !== Number.POSITIVE_INFINITY)
  const byInvocation = sortedValues(count, enqueueStart, (v) => dequeueOf[v]! >= 0)
  let next = 0
  let last = -1 // among the values certainly enqueued before b, the value whose dequeue starts last
  for (const b of byInvocation) {
    while (next < byAnswer.length && enqueueEnd[byAnswer[next]!]! < enqueueStart[b]!) {
      const a = byAnswer[next++]!
      if (last < 0 || dequeueStart[a]! > dequeueStart[last]!) last = a
    }
    if (last < 0 || dequeueStart[last]! <= dequeueEnd[b]!) continue
    const [first, second] = [
      formatHistoryValue(operations[enqueueOf[last]!]!.input),
      formatHistoryValue(operations[enqueueOf[b]!]!.input),
    ]
    return {
      explanation:
        dequeueOf[last]! < 0
          ? `${first} was enqueued before ${second}, but only ${second} was dequeued.`
          : `${first} was enqueued before ${second}, but ${second} was dequeued first.`,
      operations: [enqueueOf[last]!, enqueueOf[b]!, dequeueOf[b]!, dequeueOf[last]!].filter((i) => i >= 0),
    }
  }
  return null
}

/** Finds a dequeue that returned "empty" although the queue held a value during the whole operation. */
function findFalseEmpty(
  operations: readonly Operation[],
  values: Values,
  empties: readonly EmptyDequeue[],
): FastCheckResult {
  if (empties.length === 0) return null
  const { count, enqueueOf, enqueueEnd, dequeueStart } = values
  // Merge the intervals during which a value is certainly in the queue.
  const inside = sortedValues(count, enqueueEnd, (v) => enqueueEnd[v]! < dequeueStart[v]!)
  const merged: { from: number; to: number; begin: number; end: number }[] = []
  for (const [n, v] of inside.entries()) {
    const last = merged.at(-1)
    if (last !== undefined && enqueueEnd[v]! < last.to) {
      last.to = Math.max(last.to, dequeueStart[v]!)
      last.end = n + 1
    } else merged.push({ from: enqueueEnd[v]!, to: dequeueStart[v]!, begin: n, end: n + 1 })
  }
  let s = 0
  for (const { operation, from, until } of [...empties].sort((a, b) => a.from - b.from)) {
    while (s < merged.length && merged[s]!.to < from) s++
    const span = merged[s]
    if (span === undefined || span.from >= from || span.to <= until) continue
    const shown = [...inside.subarray(span.begin, span.end)]
      .filter((v) => dequeueStart[v]! > from && enqueueEnd[v]! < until)
      .slice(0, 8)
      .map((v) => enqueueOf[v]!)
    return {
      explanation: `It reported that the queue was empty, but the queue contained ${shown.map((e) => formatHistoryValue(operations[e]!.input)).join(' or ')} during the whole operation.`,
      operations: [operation, ...shown],
    }
  }
  return null
}

/** Returns the ids of the values that satisfy `among`, sorted by `keys`. */
function sortedValues(count: number, keys: Float64Array, among: (v: number) => boolean): Int32Array {
  const items = new Int32Array(count)
  const itsKeys = new Float64Array(count)
  let size = 0
  for (let v = 0; v < count; v++) {
    if (!among(v)) continue
    items[size] = v
    itsKeys[size++] = keys[v]!
  }
  return sortedBy(items.subarray(0, size), itsKeys.subarray(0, size))
}
