// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import { formatHistoryValue } from '../format-value.ts'
import type { Operation } from './operation.ts'
import type { FastFailure } from './unique-register.ts'
import { ValueIds } from './unique-values.ts'

/** The indices of the push and the pop of one value. `pop` is -1 if the value was never popped. */
interface StackValue {
  readonly push: number
  pop: number
}

/**
 * Finds violations of a stack that involve at most two values (after Henzinger, Sezgin and Vafeiadis, CONCUR
 * 2013). All checks in this list except the first require that each value is pushed once:
 * - a value was popped but never pushed;
 * - a value was popped before its push, or twice;
 * - a value was popped while another value was certainly above it;
 * - a pop returned "empty" while a value was certainly on the stack.
 *
 * Other violations exist, so undefined does not prove that the history is linearizable. If any pop got no
 * response, the last two checks ignore values that were never returned. That pop may have removed them.
 */
export function stackFault(operations: readonly Operation[]): FastFailure | undefined {
  const numbers = new ValueIds(operations.length)
  const entries: StackValue[] = []
  let unique = true
  let unanswered = false
  for (const [i, { f, input, known }] of operations.entries()) {
    if (f === 'pop') unanswered ||= !known
    else if (input === null || input === undefined) return undefined
    else if (numbers.add(input, entries.length)) entries.push({ push: i, pop: -1 })
    else unique = false
  }
  const empties: number[] = []
  for (const [i, { f, output, known, completedAt }] of operations.entries()) {
    if (f !== 'pop' || !known) continue
    if (output === null || output === undefined) {
      empties.push(i)
      continue
    }
    const entry = entries[numbers.of(output)]
    if (entry === undefined) return fault(`It popped ${formatHistoryValue(output)}, which nobody pushed.`, i)
    if (!unique) continue
    if (completedAt < operations[entry.push]!.invokedAt)
      return fault(`It popped ${formatHistoryValue(output)} before that value was pushed.`, i, entry.push)
    if (entry.pop >= 0)
      return fault(`${formatHistoryValue(output)} was popped twice.`, entry.push, entry.pop, i)
    entry.pop = i
  }
  if (!unique) return undefined
  const certain = entries.filter(({ push, pop }) => operations[push]!.known && (pop >= 0 || !unanswered))
  return findFalseEmpty(operations, certain, empties) ?? poppedFromBelow(operations, entries, certain)
}

function fault(explanation: string, ...operations: number[]): FastFailure {
  return { explanation, operations }
}

/** Returns the earliest position at which the value may have left the stack. */
function earliestRemoval(operations: readonly Operation[], { pop }: StackValue): number {
  return pop < 0 ? Number.POSITIVE_INFINITY : operations[pop]!.invokedAt
}

function byPushCompletion(operations: readonly Operation[], entries: readonly StackValue[]): StackValue[] {
  return [...entries].sort((a, b) => operations[a.push]!.completedAt - operations[b.push]!.completedAt)
}

function byInvocation(operations: readonly Operation[], items: readonly number[]): number[] {
  return [...items].sort((a, b) => operations[a]!.invokedAt - operations[b]!.invokedAt)
}

function findFalseEmpty(
  operations: readonly Operation[],
  certain: readonly StackValue[],
  empties: readonly number[],
): FastFailure | undefined {
  const pushed = byPushCompletion(operations, certain)
  let next = 0
  let longest: StackValue | undefined
  for (const i of byInvocation(operations, empties)) {
    const { invokedAt, completedAt } = operations[i]!
    for (; next < pushed.length && operations[pushed[next]!.push]!.completedAt < invokedAt; next++) {
      const entry = pushed[next]!
      if (longest === undefined || earliestRemoval(operations, entry) > earliestRemoval(operations, longest))
        longest = entry
    }
    if (longest === undefined || earliestRemoval(operations, longest) < completedAt) continue
    const value = formatHistoryValue(operations[longest.push]!.input)
    return fault(
      `It reported that the stack was empty, but ${value} was on the stack during the whole operation.`,
      i,
      longest.push,
    )
  }
  return undefined
}

/**
 * Finds a pop that took a value from below the top of the stack.
 *
 * Visits the pops in order of invocation. A Fenwick tree holds the values pushed so far. For each pop, the
 * tree looks at the newer values and returns the last one to leave the stack.
 */
function poppedFromBelow(
  operations: readonly Operation[],
  entries: readonly StackValue[],
  certain: readonly StackValue[],
): FastFailure | undefined {
  const above = new SuffixMaximum(
    byInvocation(
      operations,
      certain.map(({ push }) => push),
    ).map((push) => operations[push]!.invokedAt),
  )
  const pushed = byPushCompletion(operations, certain)
  const entryOfPop = new Map(entries.filter(({ pop }) => pop >= 0).map((entry) => [entry.pop, entry]))
  let next = 0
  for (const pop of byInvocation(operations, [...entryOfPop.keys()])) {
    const { invokedAt, completedAt, output } = operations[pop]!
    for (; next < pushed.length && operations[pushed[next]!.push]!.completedAt < invokedAt; next++) {
      const entry = pushed[next]!
      above.add(operations[entry.push]!.invokedAt, earliestRemoval(operations, entry), entry)
    }
    const { push } = entryOfPop.get(pop)!
    const over = above.longestAfter(operations[push]!.completedAt)
    if (over === undefined || earliestRemoval(operations, over) < completedAt) continue
    const value = formatHistoryValue(operations[over.push]!.input)
    return fault(
      `It popped ${formatHistoryValue(output)} while ${value}, which was pushed later, was still above it.`,
      ...[pop, push, over.push, over.pop].filter((i) => i >= 0),
    )
  }
  return undefined
}

/** A Fenwick tree that returns the entry with the largest weight at or after a given key. */
class SuffixMaximum {
  readonly #keys: readonly number[]
  readonly #best: ({ readonly weight: number; readonly entry: StackValue } | undefined)[]

  /** `keys` must list all keys that will be added, in ascending order. */
  constructor(keys: readonly number[]) {
    this.#keys = keys
    this.#best = new Array(keys.length + 1).fill(undefined)
  }

  add(key: number, weight: number, entry: StackValue): void {
    for (let i = this.#keys.length - this.#firstFrom(key); i < this.#best.length; i += i & -i) {
      const best = this.#best[i]
      if (best === undefined || weight > best.weight) this.#best[i] = { weight, entry }
    }
  }

  longestAfter(key: number): StackValue | undefined {
    let longest: { readonly weight: number; readonly entry: StackValue } | undefined
    for (let i = this.#keys.length - this.#firstFrom(key); i > 0; i -= i & -i) {
      const best = this.#best[i]
      if (best !== undefined && (longest === undefined || best.weight > longest.weight)) longest = best
    }
    return longest?.entry
  }

  /** Returns the number of smaller keys. Keys are positions in the history, so they are distinct. */
  #firstFrom(key: number): number {
    let low = 0
    let high = this.#keys.length
    while (low < high) {
      const middle = (low + high) >> 1
      if (this.#keys[middle]! < key) low = middle + 1
      else high = middle
    }
    return low
  }
}
