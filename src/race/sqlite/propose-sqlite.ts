import {
  againText,
  EMPTY_TRIAL,
  type FindingToRemedy,
  NO_DEADLOCK,
  type Proposal,
  restartable,
  retryRemedy,
  uniqueConstraint,
  withoutTransactions,
  wrappedText,
} from '../remedy/propose.ts'
import { type TransactionUsage, transactionUsageOf } from '../remedy/transaction-usage.ts'

const BUSY_CODE = 'SQLITE_BUSY'

/** Proposes the SQLite form of each standard remedy, or the reason why it does not apply. Pure. */
export function proposeSqlite(finding: FindingToRemedy, tasks: readonly string[]): Proposal[] {
  const facts = tasks.map((task) => transactionUsageOf(task, finding.steps))
  return [
    immediate(finding, facts),
    {
      remedy: 'version check',
      reason: 'SQLite has no built-in row version: add a version column and compare it in your code',
    },
    proposeSerializable(facts),
    uniqueConstraint(finding),
    orderedLocking(finding),
    ...(finding.deadlock === undefined ? [] : [retryRemedy(facts, BUSY_CODE)]),
  ]
}

/** SQLite has no row locks. BEGIN IMMEDIATE locks the whole file before the first read instead. */
function immediate({ deadlock }: FindingToRemedy, facts: readonly TransactionUsage[]): Proposal {
  const remedy = 'immediate transaction'
  if (deadlock !== undefined)
    return {
      remedy,
      reason: 'the transactions deadlock because they lock the database files in different orders',
    }
  const several = facts.find(({ transactions }) => transactions > 1)?.task
  if (several !== undefined)
    return {
      remedy,
      reason: `${several} has several transactions: move the read into the transaction that writes`,
    }
  const wrapped = withoutTransactions(facts)
  return {
    remedy,
    trials: [
      {
        ...EMPTY_TRIAL,
        how: `every transaction IMMEDIATE${wrappedText(wrapped)}`,
        wrapped,
        begin: 'begin immediate',
      },
    ],
  }
}

/** SQLite transactions are always serializable, so this remedy only wraps tasks that have no transaction. */
function proposeSerializable(facts: readonly TransactionUsage[]): Proposal {
  const remedy = 'serializable'
  const wrapped = withoutTransactions(facts)
  if (wrapped.length === 0) return { remedy, reason: 'SQLite transactions are already serializable' }
  const again = [...new Set([...wrapped, ...restartable(facts)])]
  return {
    remedy,
    trials: [
      {
        how: `${wrappedText(wrapped).slice(2)}${againText(again, BUSY_CODE)}`,
        wrapped,
        begin: 'begin',
        again,
        againOn: [BUSY_CODE],
      },
    ],
  }
}

function orderedLocking({ deadlock }: FindingToRemedy): Proposal {
  const reason =
    deadlock === undefined
      ? NO_DEADLOCK
      : 'change the code so that every task locks the files in the same order'
  return { remedy: 'ordered locking', reason }
}
