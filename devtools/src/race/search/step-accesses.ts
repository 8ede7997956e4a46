import { accessesOf, type TableAccess } from '../../sql/accesses.ts'
import { hasKind, isOpenAfter } from '../../sql/analyze.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import type { StepStatement } from '../scheduler/task.ts'

/** The use of one table by one of a task's statements. */
export interface StepAccess extends TableAccess {
  /** The index of the statement among the steps of its task. */
  readonly step: number
  /** A sort key for execution order. It also orders the read and the write within a single statement. */
  readonly at: number
  /** Identifies the transaction. A statement outside a transaction has its own identifier. */
  readonly unit: string
}

/** Returns one entry for each table in each statement of one task. */
export function stepAccessesOf(steps: readonly StepStatement[], catalog: SqlCatalog): StepAccess[] {
  let open = false
  let units = 0
  return steps.flatMap((statement, step) => {
    const begins = hasKind(statement, 'begin')
    if (begins) units += 1
    const unit = open || begins ? `t${units}` : `s${step}`
    open = isOpenAfter(statement, open)
    return accessesOf(statement, catalog).map((access) => ({
      ...access,
      step,
      at: step + access.order / 10_000,
      unit,
    }))
  })
}
