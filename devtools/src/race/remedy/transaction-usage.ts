import { hasKind, isOpenAfter, statementsOf } from '../../sql/analyze.ts'
import type { ReportedStep } from '../report/report.ts'

/** How a task used transactions in one schedule. */
export interface TransactionUsage {
  readonly task: string
  /** The number of statements that ran outside a transaction. */
  readonly alone: number
  readonly transactions: number
  /** True if the task commits at most once, so that it is safe to restart after a failure. */
  readonly restartable: boolean
  /** True if the task asks for REPEATABLE READ or SERIALIZABLE. */
  readonly raisesIsolation: boolean
}

const HIGHER_LEVELS = ['repeatable read', 'serializable']

export function transactionUsageOf(task: string, steps: readonly ReportedStep[]): TransactionUsage {
  let open = false
  let alone = 0
  let transactions = 0
  let commits = 0
  let raisesIsolation = false
  for (const step of steps) {
    if (step.task !== task || step.kind !== 'statement') continue
    raisesIsolation ||= statementsOf(step).some(({ isolation = '' }) => HIGHER_LEVELS.includes(isolation))
    const ends = hasKind(step, 'commit', 'rollback')
    // The scheduler splits an autocommit write into two steps, the write and its COMMIT. Skip the COMMIT, so that it
    // is not counted twice.
    if (step.autocommit && ends) continue
    if (hasKind(step, 'begin')) transactions += 1
    else if (!open && !ends) {
      alone += 1
      if (step.writes.length > 0) commits += 1
    }
    if (ends) commits += 1
    open = isOpenAfter(step, open)
  }
  return { task, alone, transactions, restartable: commits <= 1, raisesIsolation }
}
