import { canonical } from 'holdfast/internal'
import type { Model } from './model.ts'
import type { Operation } from './operation.ts'

/** Represents all values that no operation observed. */
const UNSEEN = Symbol('unseen')

/**
 * Speeds up the search by merging all unobserved values of a register into one state. The observed values are
 * the results of reads and the expected values of compare-and-sets. If the history has appends, prefixes
 * count too, because "a" can still become "ab".
 *
 * No result in the history can distinguish the merged values, so the verdict does not change. The search
 * becomes much smaller, because the order of appends to an unobserved value no longer matters.
 */
export function observedOnly(model: Model, operations: readonly Operation[]): Model {
  const values = new Set<string>()
  const texts = new Set<string>()
  const observe = (value: unknown): void => {
    if (typeof value === 'string') texts.add(value)
    values.add(canonical(value ?? null))
  }
  let appends = false
  for (const { f, input, output, known } of operations) {
    if ((f === 'read' || f === 'get') && known) observe(output)
    else if (f === 'cas' && Array.isArray(input)) observe(input[0])
    else if (f === 'append') appends = true
  }
  const sorted = [...texts].sort()
  const canBecomeObserved = (value: unknown): boolean => {
    if (values.has(canonical(value ?? null))) return true
    if (!appends) return false
    const text = `${value ?? ''}`
    let low = 0
    let high = sorted.length
    while (low < high) {
      const middle = (low + high) >> 1
      if ((sorted[middle] as string) < text) low = middle + 1
      else high = middle
    }
    return sorted[low]?.startsWith(text) === true
  }
  const seen = (value: unknown): unknown => (value === undefined || canBecomeObserved(value) ? value : UNSEEN)
  return {
    ...model,
    init: () => seen(model.init()),
    hash: (state) => (state === UNSEEN ? 'unseen' : canonical(state)),
    step(state, operation) {
      if (state !== UNSEEN) return seen(model.step(state, operation))
      switch (operation.f) {
        case 'write':
        case 'put':
        case 'delete':
          return seen(model.step(null, operation))
        case 'append':
          return UNSEEN
        case 'cas':
          return operation.known && operation.output !== false ? undefined : UNSEEN
        default:
          return operation.known ? undefined : UNSEEN
      }
    },
  }
}

export function showObserved(state: unknown, show: (state: unknown) => string): string {
  return state === UNSEEN ? 'a value that nobody read' : show(state)
}
