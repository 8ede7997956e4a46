import { canonical } from '../../core/canonical.ts'
import { malformedHistory } from '../errors.ts'
import { formatHistoryValue } from '../format-value.ts'
import { elementsOf } from '../linearizability/models.ts'
import type { Operation } from '../linearizability/operation.ts'
import type { Tally } from './check-tally.ts'

interface Element {
  readonly add: Operation
  /** The position of the first proof that the element is in the set: a completed add or a read. */
  knownAt: number
  /** The most recently started read that contained the element. */
  lastSeen: Operation | undefined
}

/**
 * Checks that a set loses no elements. The last read must contain every element that was added or seen before
 * this read started. Earlier reads may be stale. To forbid stale reads, use the model `set`.
 */
export const setFull: Tally = {
  name: 'set-full',
  operations: ['add', 'read'],
  check(operations, report, unit) {
    const elements = new Map<string, Element>()
    const reads: Operation[] = []
    for (const operation of operations) {
      const { f, input, known, completedAt } = operation
      if (f === 'read') {
        if (known) reads.push(operation)
        continue
      }
      const name = canonical(input)
      const element = elements.get(name)
      if (element === undefined)
        elements.set(name, { add: operation, knownAt: completedAt, lastSeen: undefined })
      else element.knownAt = Math.min(element.knownAt, completedAt)
    }
    for (const read of reads) {
      const seen = elementsOf(read.output)
      if (seen === undefined) {
        const problem = `a read must return a list of the elements, got ${formatHistoryValue(read.output)}`
        throw malformedHistory(read.completedLine, problem, unit)
      }
      if (Array.isArray(read.output) && read.output.length !== seen.size) {
        report('duplicated', 'A read returned an element twice.', [read])
      }
      for (const name of seen) {
        const element = elements.get(name)
        if (element === undefined || element.add.invokedAt > read.completedAt) {
          report('unexpected', `A read returned ${name}, which nobody had added.`, [read])
          continue
        }
        element.knownAt = Math.min(element.knownAt, read.completedAt)
        if (element.lastSeen === undefined || element.lastSeen.invokedAt < read.invokedAt)
          element.lastSeen = read
      }
    }
    // The read that started last decides whether an element is lost.
    const last = reads.reduce<Operation | undefined>(
      (a, b) => (a !== undefined && a.invokedAt > b.invokedAt ? a : b),
      undefined,
    )
    let stable = 0
    for (const { add, knownAt, lastSeen } of elements.values()) {
      const seenAt = lastSeen?.invokedAt ?? -1
      if (last === undefined || last.invokedAt <= Math.max(knownAt, seenAt)) {
        if (lastSeen !== undefined && lastSeen === last) stable++
        continue
      }
      const when =
        lastSeen === undefined
          ? 'but no later read contained it'
          : 'and read, but later reads did not contain it'
      report('lost', `${formatHistoryValue(add.input)} was added ${when}.`, [
        add,
        ...(lastSeen === undefined ? [] : [lastSeen]),
        last,
      ])
    }
    return stable === 0 ? { unknown: 'the last read is missing or contains no added element' } : {}
  },
}
