import { accessOf } from '../report/anomaly.ts'
import type { Step } from '../scheduler/task.ts'

/** How a task used transactions in one schedule. */
export interface TransactionUsage {
  readonly task: string
  /** The number of statements that ran outside a transaction. */
  readonly alone: number
  readonly transactions: number
  /** True if the task commits at most once, so that it is safe to restart after a failure. */
  readonly restartable: boolean
}

const BEGINS = /^(begin|start\s+transaction)\b/i
const ENDS = /^(commit|end|rollback|abort)\b(?!\s+(to|prepared)\b)/i

export function transactionUsageOf(task: string, steps: readonly Step[]): TransactionUsage {
  let [open, alone, transactions, commits] = [false, 0, 0, 0]
  for (const step of steps) {
    if (step.task !== task || step.kind !== 'statement') continue
    if (step.autocommit) {
      // Count only the write. Its COMMIT appears as a separate step.
      if (writes(step)) {
        alone += 1
        commits += 1
      }
      continue
    }
    const { before, after } = step.with ?? {}
    if (BEGINS.test(before ?? step.text)) {
      open = true
      transactions += 1
    } else if (!open && !ENDS.test(step.text)) {
      alone += 1
      if (writes(step)) commits += 1
    }
    if (ENDS.test(after ?? step.text)) {
      open = false
      commits += 1
    }
  }
  return { task, alone, transactions, restartable: commits <= 1 }
}

export function writes(step: Step): boolean {
  const kind = accessOf(step)?.kind
  return kind !== undefined && kind !== 'read'
}
