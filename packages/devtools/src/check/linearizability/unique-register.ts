// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import { formatHistoryValue } from '../format-value.ts'
import type { Operation } from './operation.ts'
import { sortedBy, ValueIds } from './unique-values.ts'

export interface FastFailure {
  readonly explanation: string
  /** The indices of the operations that show the violation. */
  readonly operations: readonly number[]
}

/** A violation, `null` if the history is linearizable, or `undefined` if the fast check does not apply. */
export type FastCheckResult = FastFailure | null | undefined

/**
 * Checks a register in O(n log n) if each value is written once (Gibbons and Korach, "Testing shared
 * memories", SIAM J. Comput. 26(4), 1997, section 4.2).
 *
 * A write and the reads of its value form a *cluster*. Its *zone* lies between its earliest response and its
 * latest invocation. If the response comes first, it is a *forward* zone, during which the register must hold
 * the value. Forward zones must not overlap, and no other zone may lie inside a forward zone.
 *
 * `reads` and `writes` are the names of the two operations.
 */
export function checkUniqueRegister(
  operations: readonly Operation[],
  initial: unknown,
  reads: string,
  writes: string,
): FastCheckResult {
  const count = operations.length
  const numbers = new ValueIds(count)
  const writeOf = new Int32Array(count + 1).fill(-1)
  // A cluster is a write and all reads of its value. Cluster 0 belongs to the initial value.
  numbers.add(initial ?? null, 0)
  let clusters = 1
  for (let i = 0; i < count; i++) {
    const { f, input } = operations[i]!
    if (f === writes) {
      if (!numbers.add(input ?? null, clusters)) return undefined
      writeOf[clusters++] = i
    } else if (f !== reads) return undefined
  }
  const low = new Float64Array(clusters)
  const high = new Float64Array(clusters)
  const lowOf = new Int32Array(clusters).fill(-1)
  const highOf = new Int32Array(clusters).fill(-1)
  const read = new Uint8Array(clusters)
  for (let c = 1; c < clusters; c++) {
    const write = operations[writeOf[c]!]!
    low[c] = write.completedAt
    high[c] = write.invokedAt
    lowOf[c] = highOf[c] = writeOf[c]!
  }
  low[0] = -1
  high[0] = -1
  read[0] = 1
  for (let i = 0; i < count; i++) {
    const operation = operations[i]!
    if (operation.f !== reads || !operation.known) continue
    const c = numbers.of(operation.output ?? null)
    if (c < 0) {
      return {
        explanation: `It read ${formatHistoryValue(operation.output)}, which nobody wrote.`,
        operations: [i],
      }
    }
    const write = writeOf[c]!
    if (write >= 0 && operation.completedAt < operations[write]!.invokedAt) {
      return {
        explanation: `It read ${formatHistoryValue(operation.output)} before that value was written.`,
        operations: [i, write],
      }
    }
    read[c] = 1
    if (operation.completedAt < low[c]!) {
      low[c] = operation.completedAt
      lowOf[c] = i
    }
    if (operation.invokedAt > high[c]!) {
      high[c] = operation.invokedAt
      highOf[c] = i
    }
  }
  return findZoneConflict(operations, { writeOf, low, high, lowOf, highOf, read }, initial)
}

/**
 * One time interval (zone) per value, computed from the value's write and reads. The zone lies between their
 * earliest response and their latest invocation.
 */
interface Zones {
  readonly writeOf: Int32Array
  /** The position of the earliest response. `lowOf` is the index of the operation that got this response. */
  readonly low: Float64Array
  readonly lowOf: Int32Array
  /** The position of the latest invocation. `highOf` is the index of the invoked operation. */
  readonly high: Float64Array
  readonly highOf: Int32Array
  /** 1 if the value was read. */
  readonly read: Uint8Array
}

function findZoneConflict(
  operations: readonly Operation[],
  zones: Zones,
  initial: unknown,
): FastFailure | null {
  const { writeOf, low, high, lowOf, highOf, read } = zones
  const clusters = low.length
  // Sort the intervals by start time. Skip unread writes without a response: they may not have happened.
  let zoneCount = 0
  const order = new Int32Array(clusters)
  const begin = new Float64Array(clusters)
  for (let c = 0; c < clusters; c++) {
    if (read[c] === 0 && !operations[writeOf[c]!]!.known) continue
    begin[zoneCount] = Math.min(low[c]!, high[c]!)
    order[zoneCount++] = c
  }
  const sorted = sortedBy(order.subarray(0, zoneCount), begin.subarray(0, zoneCount))
  let forward = -1 // the latest interval so far during which the register must hold one value
  for (const c of sorted) {
    if (low[c]! < high[c]!) {
      if (forward >= 0 && low[c]! < high[forward]!) return overlap(forward, c)
      forward = c
    } else if (forward >= 0 && low[c]! < high[forward]!) return inside(forward, c)
  }
  return null

  function shownValue(c: number): string {
    return c === 0 ? formatHistoryValue(initial) : formatHistoryValue(operations[writeOf[c]!]!.input)
  }
  function members(...clusters: number[]): number[] {
    return [...new Set(clusters.flatMap((c) => [writeOf[c]!, lowOf[c]!, highOf[c]!]))].filter((i) => i >= 0)
  }
  function overlap(a: number, b: number): FastFailure {
    return {
      explanation: `The register must hold ${shownValue(a)} and ${shownValue(b)} at the same time. Each value was written once, so it must stay in the register until its last read, and these two periods overlap.`,
      operations: members(a, b),
    }
  }
  function inside(a: number, b: number): FastFailure {
    return {
      explanation: `${shownValue(b)} was written while the register must have held ${shownValue(a)}. The register held ${shownValue(a)} before that write, and a later read still returned ${shownValue(a)}.`,
      operations: members(a, b),
    }
  }
}
