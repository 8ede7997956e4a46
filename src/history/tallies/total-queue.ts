import { canonical } from '../../core/canonical.ts'
import { malformedHistory } from '../errors.ts'
import { formatHistoryValue } from '../format-value.ts'
import { nullElementProblem } from '../linearizability/models.ts'
import type { Operation } from '../linearizability/operation.ts'
import type { Tally } from './check-tally.ts'

interface Value {
  readonly enqueued: Operation[]
  readonly dequeued: Operation[]
}

/**
 * Checks that every successfully enqueued value is dequeued, and that no other value appears. Order and
 * duplicates do not matter. The history must end with an empty queue, because remaining values count as lost.
 *
 * A dequeue without a response may have removed one value. A drain without a response may have removed all
 * values.
 */
export const totalQueue: Tally = {
  name: 'total-queue',
  operations: ['enqueue', 'dequeue', 'drain'],
  check(operations, report, unit) {
    const values = new Map<string, Value>()
    const entryOf = (value: unknown): Value => {
      const name = canonical(value)
      let known = values.get(name)
      if (known === undefined) {
        known = { enqueued: [], dequeued: [] }
        values.set(name, known)
      }
      return known
    }
    let unanswered = 0
    let enqueues = 0
    for (const operation of operations) {
      const { f, input, output, known } = operation
      if (f === 'enqueue') {
        const problem = nullElementProblem(operation)
        if (problem !== undefined) throw malformedHistory(operation.invokedLine, problem, unit)
        enqueues++
        entryOf(input).enqueued.push(operation)
      } else if (!known) unanswered += f === 'drain' ? Number.POSITIVE_INFINITY : 1
      else if (f === 'drain')
        for (const value of drained(operation, unit)) entryOf(value).dequeued.push(operation)
      else if (output !== null && output !== undefined) entryOf(output).dequeued.push(operation)
    }
    const lost: Value[] = []
    let missing = 0
    let repeated = 0
    for (const value of values.values()) {
      const { enqueued, dequeued } = value
      if (enqueued.length === 0) {
        report('unexpected', `${shown(value)} was dequeued but never enqueued.`, dequeued.slice(0, 4))
        continue
      }
      const completed = enqueued.filter(({ known }) => known).length
      if (completed > dequeued.length) {
        lost.push(value)
        missing += completed - dequeued.length
      }
      if (dequeued.length > enqueued.length) repeated++
    }
    if (missing > unanswered) {
      for (const value of lost) {
        report('lost', `${shown(value)} was enqueued but never dequeued.`, [
          ...value.enqueued,
          ...value.dequeued,
        ])
      }
    }
    if (enqueues === 0) return { unknown: 'nothing was enqueued' }
    if (missing > 0 && missing <= unanswered) {
      return {
        unknown: `${missing} values are missing, but dequeues without a response may have removed them`,
      }
    }
    return repeated === 0
      ? {}
      : {
          remark: `${repeated} values were dequeued more often than they were enqueued, which total-queue allows`,
        }
  },
}

function shown({ enqueued, dequeued }: Value): string {
  const [first] = enqueued
  if (first !== undefined) return formatHistoryValue(first.input)
  const [out] = dequeued as [Operation]
  return out.f === 'drain'
    ? `One of the values in ${formatHistoryValue(out.output)}`
    : formatHistoryValue(out.output)
}

function drained({ output, completedLine }: Operation, unit: string): readonly unknown[] {
  if (Array.isArray(output)) return output
  throw malformedHistory(completedLine, 'a drain must return the list of dequeued values', unit)
}
