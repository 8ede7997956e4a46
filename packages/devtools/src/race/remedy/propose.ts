import { relative } from 'node:path'
import { isWrite } from '../../sql/accesses.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import { checkedKey, quotedName } from '../../sql/conditions.ts'
import { isPlainSelect, outerJoinedTables, type RowLockClause, whyNotLockable } from '../../sql/rewrite.ts'
import type { StatementRewriter } from '../postgres/statement-rewriter.ts'
import { keyText, type UniqueKey } from '../postgres/unique-index.ts'
import type { RemedyName } from '../report/remedy-result.ts'
import type { RaceFinding, ReportedStep } from '../report/report.ts'
import {
  isIdentifiedBy,
  numberedColumn,
  type RowAccess,
  rowAccessesOf,
  whereOf,
} from '../report/row-access.ts'
import type { Step } from '../scheduler/task.ts'
import { CheckedVersions, LockedReads, SerializableTransactions } from './statement-rewriters.ts'
import { type TransactionUsage, transactionUsageOf } from './transaction-usage.ts'

/** One way to apply a remedy to the tasks. */
export interface Trial {
  readonly how: string
  /** Tells the user how to change the code, so that it behaves as in this trial. */
  readonly change: string
  readonly rewriter?: StatementRewriter
  /** The tasks to wrap in one transaction each. `begin` is the statement that starts the transaction. */
  readonly wrapped: readonly string[]
  readonly begin: string
  /** The tasks to retry if they fail with one of the SQLSTATEs in `againOn`. */
  readonly again: readonly string[]
  readonly againOn: readonly string[]
  readonly index?: UniqueKey
  /** Explains why the trial can apply only part of the remedy. A failure then counts as "not tried". */
  readonly incomplete?: string
}

/** The trials for a remedy, best first, or the reason why the remedy cannot be tried. */
export type Proposal = { readonly remedy: RemedyName } & (
  | { readonly trials: readonly Trial[] }
  | { readonly reason: string }
)

export type FindingToRemedy = Pick<RaceFinding, 'anomaly' | 'steps' | 'responsible' | 'deadlock'>

const EMPTY_TRIAL: Trial = { how: '', change: '', wrapped: [], begin: 'begin', again: [], againOn: [] }
const NO_DEADLOCK = 'the finding is not a deadlock'

/** The accesses of a finding's steps, and those of them that cause the race. */
interface Accesses {
  readonly all: readonly RowAccess[]
  readonly responsible: readonly RowAccess[]
}

/** These faults are in the handling of connections or of state, which no trial changes. */
const WITHOUT_TRIAL: readonly FindingToRemedy['anomaly'][] = [
  'shared connection',
  'transaction left open',
  'session state left',
  'state outlives setup',
]

/** Works out how to apply each standard remedy without changing the user's code. */
export function propose(finding: FindingToRemedy, tasks: readonly string[], catalog: SqlCatalog): Proposal[] {
  if (WITHOUT_TRIAL.includes(finding.anomaly)) return []
  const facts = tasks.map((task) => transactionUsageOf(task, finding.steps))
  const all = rowAccessesOf(finding.steps, catalog)
  const accesses = { all, responsible: all.filter(({ step }) => finding.responsible.includes(step.number)) }
  return [
    rowLock(accesses, facts),
    versionCheck(all, facts),
    uniqueConstraint(accesses),
    serializableTasks(facts),
    orderedLocking(finding, all),
    ...(finding.deadlock === undefined ? [] : [retryRemedy(facts, '40P01')]),
  ]
}

function rowLock({ all, responsible }: Accesses, facts: readonly TransactionUsage[]): Proposal {
  const remedy = 'row lock'
  const reads = all.filter((access) => !isWrite(access))
  const writing = reads.filter((read) =>
    all.some((own) => own.task === read.task && own.at > read.at && isWrite(own)),
  )
  const tables = new Set(responsible.filter(isWrite).map(({ table }) => table))
  const near = reads.filter(
    (read) => responsible.includes(read) || (writing.includes(read) && tables.has(read.table)),
  )
  const isLockable = ({ step }: RowAccess): boolean => whyNotLockable(step.text) === undefined
  const joined = near.find(
    ({ step, table }) => tables.has(table) && outerJoinedTables(step.text).includes(table),
  )
  const partly = joined && {
    incomplete: `a row lock cannot be added to the outer join at step ${joined.step.number}`,
  }
  // First try to lock only the reads involved in the race. Then try to lock every read before a write,
  // because the fix may be a lock on a parent row.
  const trials = [near, writing].flatMap((some) => {
    const locked = some.filter(isLockable)
    return locked.length === 0 ? [] : [{ ...lockTrial(locked, lockFor(locked, all), facts), ...partly }]
  })
  if (trials.length > 0)
    return { remedy, trials: trials.filter(({ how }, at) => at === 0 || how !== trials[0]?.how) }
  const [first] = stepsOf(near.length > 0 ? near : writing)
  return {
    remedy,
    reason:
      first === undefined
        ? 'no task reads before it writes'
        : `a row lock cannot be added to step ${first.number}: ${whyNotLockable(first.text)}`,
  }
}

/**
 * FOR UPDATE also conflicts with the check of a foreign key, so tasks that have inserted a child row deadlock on it. It is
 * needed only if a task deletes the locked row, or inserts rows without taking the lock.
 */
function lockFor(locked: readonly RowAccess[], all: readonly RowAccess[]): RowLockClause {
  const needsKey = all.some(({ kind, table, task }) =>
    kind === 'delete'
      ? locked.some((read) => read.table === table)
      : kind === 'insert' && locked.every((read) => read.task !== task),
  )
  return needsKey ? 'FOR UPDATE' : 'FOR NO KEY UPDATE'
}

function stepsOf(accesses: readonly RowAccess[]): Step[] {
  return [...new Set(accesses.map(({ step }) => step))]
}

/** Names the table and the line of each read to lock. A read that has found no row locks nothing, and is omitted. */
export function rowLockText(reads: readonly RowAccess[], lock: RowLockClause = 'FOR NO KEY UPDATE'): string {
  const locking = reads.filter(
    ({ step, table }) => step.result?.rowCount !== 0 && !outerJoinedTables(step.text).includes(table),
  )
  const tablesAt = new Map<string, Set<string>>()
  for (const { step, table } of locking.length > 0 ? locking : reads) {
    const { location } = step as Partial<ReportedStep>
    const line =
      location === undefined ? '' : ` at ${relative(process.cwd(), location.file)}:${location.line}`
    tablesAt.set(line, (tablesAt.get(line) ?? new Set<string>()).add(table))
  }
  const places = [...tablesAt].map(([line, tables]) => `on ${[...tables].join(', ')}${line}`)
  return `a row lock ${places.join(' and ')} (SELECT … ${lock}, in one transaction with the writes that follow)`
}

function lockTrial(
  reads: readonly RowAccess[],
  lock: RowLockClause,
  facts: readonly TransactionUsage[],
): Trial {
  const steps = stepsOf(reads)
  const wrapped = inSeveralTransactions(facts)
  return {
    ...EMPTY_TRIAL,
    how: `${lock} at ${stepsText(steps)}${wrappedText(wrapped)}`,
    change: rowLockText(reads, lock),
    rewriter: new LockedReads(
      steps.map((step) => step.text),
      lock,
    ),
    wrapped,
  }
}

function versionCheck(all: readonly RowAccess[], facts: readonly TransactionUsage[]): Proposal {
  const remedy = 'version check'
  const updates = all.filter(({ kind, isDirect }) => kind === 'update' && isDirect)
  const reads = stepsOf(
    all.filter(
      (read) =>
        !isWrite(read) &&
        read.isDirect &&
        updates.some(
          (update) => update.task === read.task && update.at > read.at && isSameRow(read, update),
        ) &&
        isPlainSelect(read.step.text),
    ),
  )
  if (reads.length === 0)
    return { remedy, reason: 'judging by the WHERE conditions, no task reads the row that it then updates' }
  const again = restartable(facts)
  return {
    remedy,
    trials: [
      {
        ...EMPTY_TRIAL,
        how: `the update after ${stepsText(reads)} checks the row version${againText(again)}`,
        change: 'a version check',
        rewriter: new CheckedVersions(reads.map((step) => step.text)),
        again,
        againOn: ['40001'],
      },
    ],
  }
}

/** Guesses whether the UPDATE changes the one row that the SELECT has returned. */
function isSameRow(read: RowAccess, update: RowAccess): boolean {
  const [row, ...others] = (read.step.result?.rows ?? []) as Record<string, unknown>[]
  if (read.table !== update.table || row === undefined || others.length > 0) return false
  return (
    update.condition === undefined || isIdentifiedBy(update, { ...row, ...Object.fromEntries(read.keys) })
  )
}

function serializableTasks(facts: readonly TransactionUsage[]): Proposal {
  // A statement outside a transaction would keep the default isolation level.
  const wrapped = facts.flatMap(({ task, transactions, alone }) =>
    alone > 0 || transactions > 1 ? task : [],
  )
  const again = [...new Set([...wrapped, ...restartable(facts)])]
  return {
    remedy: 'serializable',
    trials: [
      {
        how: `every transaction SERIALIZABLE${wrappedText(wrapped)}${againText(again)}`,
        change:
          wrapped.length > 0
            ? 'SERIALIZABLE with retry, in one transaction around all statements'
            : 'SERIALIZABLE with retry',
        rewriter: new SerializableTransactions(),
        wrapped,
        begin: 'begin isolation level serializable',
        again,
        againOn: ['40001'],
      },
    ],
  }
}

function uniqueConstraint({ responsible }: Accesses): Proposal {
  const remedy = 'unique constraint'
  const insert = responsible.find(({ kind }) => kind === 'insert')
  const read = responsible.find(({ kind, table }) => kind === 'read' && table === insert?.table)
  if (insert === undefined || read === undefined)
    return { remedy, reason: 'no task inserts a row after checking whether it exists' }
  const table = [insert.schema ?? [], insert.table].flat().map(quotedName).join('.')
  const numbered = numberedColumn(read, insert)
  const key = read.isDirect ? checkedKey(read.condition) : undefined
  if (numbered !== undefined)
    return {
      remedy,
      trials: [
        uniqueTrial(
          { ...key, table, columns: [...(key?.columns ?? []), quotedName(numbered)] },
          'retry with the next number',
        ),
      ],
    }
  if (read.counts) return { remedy, reason: 'a unique key cannot limit the number of rows' }
  if (key === undefined)
    return {
      remedy,
      reason: `"${whereOf(read)}" at step ${read.step.number} does not compare columns with values`,
    }
  return { remedy, trials: [uniqueTrial({ ...key, table }, 'repeat the check')] }
}

/** @param handling what to do after a violation, which would otherwise be a server error */
function uniqueTrial(index: UniqueKey, handling: string): Trial {
  const how = `UNIQUE ${keyText(index)} on ${index.table}`
  return {
    ...EMPTY_TRIAL,
    how,
    change: `a unique constraint: ${how} (catch its violation, 23505, and ${handling})`,
    index,
  }
}

/** Suggests a lock order. This remedy cannot be tested, because we cannot reorder a task's statements. */
function orderedLocking(finding: FindingToRemedy, all: readonly RowAccess[]): Proposal {
  const remedy = 'ordered locking'
  if (finding.deadlock === undefined) return { remedy, reason: NO_DEADLOCK }
  const stuck = new Set(finding.deadlock.map(({ task }) => task))
  const lockers = new Map<string, Set<string>>()
  for (const access of all) {
    if (access.kind === 'insert' || !stuck.has(access.task)) continue
    const row = `${access.table} where ${whereOf(access)}`
    lockers.set(row, (lockers.get(row) ?? new Set()).add(access.task))
  }
  const shared = [...lockers].flatMap(([row, by]) => (by.size > 1 ? row : [])).sort()
  return {
    remedy,
    reason:
      shared.length > 1
        ? `the code has to be changed: let every task lock ${shared.join(', then ')}`
        : 'the code has to be changed: let every task lock the same rows in the same order',
  }
}

/** Proposes to retry deadlock victims. `on` is the error code that a victim receives. */
function retryRemedy(facts: readonly TransactionUsage[], on: string): Proposal {
  const again = restartable(facts)
  if (again.length === 0)
    return {
      remedy: 'retry',
      reason: 'the tasks commit more than once, so they cannot be retried safely',
    }
  return {
    remedy: 'retry',
    trials: [
      {
        ...EMPTY_TRIAL,
        how: `${again.join(', ')} run again on ${on}`,
        change: 'a retry of the refused task',
        again,
        againOn: [on],
      },
    ],
  }
}

/** Finds the tasks with several transactions. Their locks may be released between a read and a write. */
function inSeveralTransactions(facts: readonly TransactionUsage[]): string[] {
  return facts.flatMap(({ task, transactions, alone }) => (transactions + alone > 1 ? task : []))
}

function restartable(facts: readonly TransactionUsage[]): string[] {
  return facts.flatMap((one) => (one.restartable ? one.task : []))
}

function stepsText(steps: readonly Step[]): string {
  const numbers = steps.map((step) => step.number)
  return numbers.length === 1
    ? `step ${numbers[0]}`
    : `steps ${numbers.slice(0, -1).join(', ')} and ${numbers.at(-1)}`
}

function wrappedText(tasks: readonly string[]): string {
  return tasks.length === 0
    ? ''
    : `; ${tasks.join(', ')} in one transaction${tasks.length > 1 ? ' each' : ''}`
}

function againText(tasks: readonly string[], on = '40001'): string {
  return tasks.length === 0 ? '' : `; ${tasks.join(', ')} run again on ${on}`
}
