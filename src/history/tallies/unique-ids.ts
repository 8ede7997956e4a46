import { canonical } from '../../core/canonical.ts'
import { formatHistoryValue } from '../format-value.ts'
import type { Operation } from '../linearizability/operation.ts'
import type { Tally } from './check-tally.ts'

/** Checks that every successful `generate` returns a different id. */
export const uniqueIds: Tally = {
  name: 'unique-ids',
  operations: ['generate'],
  check(operations, report) {
    const byId = new Map<string, Operation[]>()
    for (const operation of operations) {
      if (!operation.known) continue
      const id = canonical(operation.output)
      const others = byId.get(id)
      if (others === undefined) byId.set(id, [operation])
      else others.push(operation)
    }
    for (const same of byId.values()) {
      if (same.length === 1) continue
      const [{ output }] = same as [Operation]
      report(
        'duplicated',
        `Id ${formatHistoryValue(output)} was generated ${same.length} times.`,
        same.slice(0, 4),
      )
    }
    return byId.size === 0 ? { unknown: 'no id was generated' } : {}
  },
}
