// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import { canonical } from 'holdfast/internal'
import { formatHistoryValue } from '../format-value.ts'
import { elementsOf } from './models.ts'
import type { Operation } from './operation.ts'
import type { FastCheckResult, FastFailure } from './unique-register.ts'

interface SetRead {
  readonly at: number
  readonly elements: ReadonlySet<string>
}

/**
 * Checks a set without a search, if each element is added once and never removed.
 *
 * Such a set only grows, so the reads must form a chain of subsets. Each add belongs between the last read
 * without its element and the first read with it. This fixes the order, except between operations that
 * commute. The history is linearizable if this order agrees with real time.
 */
export function checkGrowOnlySet(operations: readonly Operation[]): FastCheckResult {
  const addOf = new Map<string, number>()
  const reads: SetRead[] = []
  for (let i = 0; i < operations.length; i++) {
    const { f, input, output, known } = operations[i]!
    if (f === 'add') {
      const key = canonical(input)
      if (addOf.has(key) || (known && typeof output === 'boolean')) return undefined
      addOf.set(key, i)
      continue
    }
    if (f !== 'read') return undefined
    if (!known) continue
    const elements = elementsOf(output)
    if (elements === undefined) return undefined
    if (Array.isArray(output) && output.length !== elements.size) {
      return { explanation: 'It returned an element twice.', operations: [i] }
    }
    reads.push({ at: i, elements })
  }
  reads.sort(
    (a, b) => a.elements.size - b.elements.size || operations[a.at]!.invokedAt - operations[b.at]!.invokedAt,
  )
  return checkChainOfReads(operations, reads, addOf)
}

/** Checks that each read contains the previous read, and that this order agrees with real time. */
function checkChainOfReads(
  operations: readonly Operation[],
  reads: readonly SetRead[],
  addOf: ReadonlyMap<string, number>,
): FastCheckResult {
  // Rank the operations in their required order. Adds get even ranks and reads get odd ranks. For example,
  // `add 1`, `read [1]`, `add 2` and `read [1, 2]` get the ranks 0, 1, 2 and 3.
  const place = new Int32Array(operations.length).fill(-1)
  let r = -1
  let before: ReadonlySet<string> | undefined
  let beforeAt = -1
  for (const { at, elements } of reads) {
    const missed = before && firstMissing(before, elements)
    if (missed !== undefined) {
      return {
        explanation: `This read saw ${missed} and another read did not, but the other read saw an element that this read missed. The set only grows, so neither read can come first.`,
        operations: [beforeAt, at, addOf.get(missed)].filter((i) => i !== undefined),
      }
    }
    if (before === undefined || before.size !== elements.size) {
      r++
      for (const element of elements) {
        if (before?.has(element)) continue
        const add = addOf.get(element)
        if (add === undefined) {
          return { explanation: `It read ${element}, which nobody added.`, operations: [at] }
        }
        place[add] = 2 * r
      }
      before = elements
      beforeAt = at
    }
    place[at] = 2 * r + 1
  }
  for (const add of addOf.values()) if (place[add]! < 0 && operations[add]!.known) place[add] = 2 * r + 2
  return checkRealTime(operations, place)
}

function firstMissing(wanted: ReadonlySet<string>, elements: ReadonlySet<string>): string | undefined {
  for (const element of wanted) if (!elements.has(element)) return element
  return undefined
}

/** Checks that the ranks in `place` agree with the real-time order of the operations. */
function checkRealTime(operations: readonly Operation[], place: Int32Array): FastFailure | null {
  const sorted = [...operations.keys()].filter((i) => place[i]! >= 0).sort((a, b) => place[a]! - place[b]!)
  let latest = -1 // of the operations that must precede the current one, the last to start
  let next = 0
  for (const i of sorted) {
    for (; place[sorted[next]!]! < place[i]!; next++) {
      if (latest < 0 || operations[sorted[next]!]!.invokedAt > operations[latest]!.invokedAt)
        latest = sorted[next]!
    }
    if (latest >= 0 && operations[i]!.completedAt < operations[latest]!.invokedAt)
      return { explanation: explainOrder(operations[i]!, operations[latest]!), operations: [i, latest] }
  }
  return null
}

function explainOrder(first: Operation, second: Operation): string {
  const name = second.f === 'add' ? `the add of ${formatHistoryValue(second.input)}` : 'a read'
  const conflict =
    first.f === 'add' && second.f === 'read'
      ? `that read did not see ${formatHistoryValue(first.input)}`
      : 'the elements that were read require the opposite order'
  return `It completed before ${name} started, but ${conflict}.`
}
