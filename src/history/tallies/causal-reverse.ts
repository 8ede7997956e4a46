import { canonical } from '../../core/canonical.ts'
import { malformedHistory } from '../errors.ts'
import { formatHistoryValue } from '../format-value.ts'
import { elementsOf } from '../linearizability/models.ts'
import type { Operation } from '../linearizability/operation.ts'
import type { Tally } from './check-tally.ts'

/**
 * Each write adds a distinct value, and each read returns all values. A read that sees write B must also see
 * every write that completed before B started. Strict serializability requires this, but plain
 * serializability does not.
 */
export const causalReverse: Tally = {
  name: 'causal-reverse',
  operations: ['write', 'read'],
  check(operations, report, unit) {
    const writeOf = new Map<string, Operation>()
    for (const operation of operations) {
      if (operation.f !== 'write') continue
      const name = canonical(operation.input)
      if (writeOf.has(name)) {
        const problem = `${formatHistoryValue(operation.input)} is written twice, so it is not known which write a read saw`
        throw malformedHistory(operation.invokedLine, problem, unit)
      }
      writeOf.set(name, operation)
    }
    const completed = [...writeOf.entries()]
      .filter(([, write]) => write.known)
      .sort(([, a], [, b]) => a.completedAt - b.completedAt)
    let reads = 0
    for (const read of operations) {
      if (read.f !== 'read' || !read.known) continue
      reads++
      const seen = elementsOf(read.output)
      if (seen === undefined) {
        const problem = `a read must return a list of the values, got ${formatHistoryValue(read.output)}`
        throw malformedHistory(read.completedLine, problem, unit)
      }
      let latest: Operation | undefined
      for (const name of seen) {
        const write = writeOf.get(name)
        if (write === undefined || write.invokedAt > read.completedAt)
          report('unexpected', `A read returned ${name}, which nobody had written.`, [read])
        else if (latest === undefined || write.invokedAt > latest.invokedAt) latest = write
      }
      const missed = completed.find(([name]) => !seen.has(name))?.[1]
      if (latest === undefined || missed === undefined || missed.completedAt >= latest.invokedAt) continue
      const [first, second] = [formatHistoryValue(missed.input), formatHistoryValue(latest.input)]
      report('causal-reverse', `A read saw ${second} but not ${first}, which was written earlier.`, [
        missed,
        latest,
        read,
      ])
    }
    return reads === 0 ? { unknown: 'no read succeeded' } : {}
  },
}
