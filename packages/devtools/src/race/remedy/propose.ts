import {
  bareColumn,
  checkedKey,
  comparableText,
  comparedValues,
  conditionOf,
  insertTarget,
  numberedColumn,
  whyNotPlain,
} from '../../sql/sql-text.ts'
import type { StatementRewriter } from '../postgres/statement-rewriter.ts'
import { keyText, type UniqueKey } from '../postgres/unique-index.ts'
import { accessOf, type RowAccess } from '../report/anomaly.ts'
import type { RemedyName } from '../report/remedy-result.ts'
import type { RaceFinding } from '../report/report.ts'
import type { Step } from '../scheduler/task.ts'
import { CheckedVersions, LockedReads, SerializableTransactions } from './statement-rewriters.ts'
import { type TransactionUsage, transactionUsageOf, writes } from './transaction-usage.ts'

/** One way to apply a remedy to the tasks. */
export interface Trial {
  readonly how: string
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

const EMPTY_TRIAL: Trial = { how: '', wrapped: [], begin: 'begin', again: [], againOn: [] }
const NO_DEADLOCK = 'the finding is not a deadlock'

/** Works out how to apply each standard remedy without changing the user's code. */
export function propose(finding: FindingToRemedy, tasks: readonly string[]): Proposal[] {
  const facts = tasks.map((task) => transactionUsageOf(task, finding.steps))
  return [
    rowLock(finding, facts),
    versionCheck(finding, facts),
    uniqueConstraint(finding),
    serializableTasks(facts),
    orderedLocking(finding),
    ...(finding.deadlock === undefined ? [] : [retryRemedy(facts, '40P01')]),
  ]
}

function rowLock(finding: FindingToRemedy, facts: readonly TransactionUsage[]): Proposal {
  const remedy = 'row lock'
  const reads = finding.steps.filter((step) => accessOf(step)?.kind === 'read')
  const writing = reads.filter((read) =>
    finding.steps.some((s) => s.task === read.task && s.number > read.number && writes(s)),
  )
  const tables = new Set(responsible(finding).map(({ table }) => table))
  const near = reads.filter(
    (read) =>
      finding.responsible.includes(read.number) ||
      (writing.includes(read) && tables.has(accessOf(read)?.table ?? '')),
  )
  const joined = near.find((step) => /\bjoin\b/i.test(step.text) && whyNotPlain(step.text) !== undefined)
  const partly = joined && { incomplete: `FOR UPDATE cannot be added to the join at step ${joined.number}` }
  // First try to lock only the reads involved in the race. Then try to lock every read before a write,
  // because the fix may be a lock on a parent row.
  const trials = [near, writing].flatMap((steps) => {
    const plain = steps.filter((step) => whyNotPlain(step.text) === undefined)
    return plain.length === 0 ? [] : [{ ...lockTrial(plain, facts), ...partly }]
  })
  if (trials.length > 0)
    return { remedy, trials: trials.filter(({ how }, at) => at === 0 || how !== trials[0]?.how) }
  const [first] = near.length > 0 ? near : reads
  return {
    remedy,
    reason:
      first === undefined
        ? 'no task reads before it writes'
        : `FOR UPDATE cannot be added to step ${first.number}: ${whyNotPlain(first.text)}`,
  }
}

function lockTrial(steps: readonly Step[], facts: readonly TransactionUsage[]): Trial {
  const wrapped = inSeveralTransactions(facts)
  return {
    ...EMPTY_TRIAL,
    how: `FOR UPDATE at ${stepsText(steps)}${wrappedText(wrapped)}`,
    rewriter: new LockedReads(new Set(steps.map((step) => step.text))),
    wrapped,
  }
}

function versionCheck(finding: FindingToRemedy, facts: readonly TransactionUsage[]): Proposal {
  const remedy = 'version check'
  const updates = finding.steps.filter((step) => accessOf(step)?.kind === 'update')
  const reads = finding.steps.filter((step) => {
    const later = updates.filter((update) => update.task === step.task && update.number > step.number)
    return whyNotPlain(step.text) === undefined && later.some((update) => isSameRow(step, update))
  })
  if (reads.length === 0)
    return { remedy, reason: 'judging by the WHERE conditions, no task reads the row that it then updates' }
  const again = restartable(facts)
  return {
    remedy,
    trials: [
      {
        ...EMPTY_TRIAL,
        how: `the update after ${stepsText(reads)} checks the row version${againText(again)}`,
        rewriter: new CheckedVersions(new Set(reads.map((step) => step.text))),
        again,
        againOn: ['40001'],
      },
    ],
  }
}

/**
 * Guesses whether both statements access the same row. This is assumed if their WHERE conditions are equal,
 * or if the UPDATE filters by a value from the SELECT's result, such as the id.
 */
function isSameRow(read: Step, update: Step): boolean {
  const [a, b] = [accessOf(read), accessOf(update)]
  if (a?.kind !== 'read' || b === undefined || a.table !== b.table) return false
  if (a.where === b.where) return true
  const named = comparedValues(update.text, conditionOf(update.text), update.values)
  const [row, ...others] = (read.result?.rows ?? []) as Record<string, unknown>[]
  if (named === undefined || named.size === 0 || row === undefined || others.length > 0) return false
  const known = new Map(
    Object.entries(row).map(([column, value]) => [bareColumn(column), comparableText(value)]),
  )
  return [...named].every(([column, value]) => known.get(column) === value)
}

function serializableTasks(facts: readonly TransactionUsage[]): Proposal {
  const wrapped = inSeveralTransactions(facts)
  const again = [...new Set([...wrapped, ...restartable(facts)])]
  return {
    remedy: 'serializable',
    trials: [
      {
        how: `every transaction SERIALIZABLE${wrappedText(wrapped)}${againText(again)}`,
        rewriter: new SerializableTransactions(),
        wrapped,
        begin: 'begin isolation level serializable',
        again,
        againOn: ['40001'],
      },
    ],
  }
}

function uniqueConstraint(finding: FindingToRemedy): Proposal {
  const remedy = 'unique constraint'
  const accesses = responsible(finding)
  const inserted = accesses.find(({ kind }) => kind === 'insert')
  const insert = finding.steps.find((step) => step.number === inserted?.step)
  const read = accesses.find(({ kind, table }) => kind === 'read' && table === inserted?.table)
  if (insert === undefined || read === undefined)
    return { remedy, reason: 'no task inserts a row after checking whether it exists' }
  const target = insertTarget(insert.text)
  const numbered = numberedColumn(finding.steps.find((step) => step.number === read.step) as Step, insert)
  const condition = conditionOf(finding.steps.find((step) => step.number === read.step)?.text ?? '')
  const key = checkedKey(condition)
  if (numbered !== undefined && target !== undefined)
    return {
      remedy,
      trials: [uniqueTrial({ ...key, table: target.table, columns: [...(key?.columns ?? []), numbered] })],
    }
  if (read.counts) return { remedy, reason: 'a unique key cannot limit the number of rows' }
  if (target === undefined || key === undefined)
    return { remedy, reason: `"${condition}" at step ${read.step} does not compare columns with values` }
  const missing = key.columns.filter(
    (column) =>
      !column.endsWith(')') && target.columns?.includes(column.replaceAll('"', '').toLowerCase()) === false,
  )
  if (missing.length > 0) return { remedy, reason: `the INSERT does not set ${missing.join(', ')}` }
  return { remedy, trials: [uniqueTrial({ ...key, table: target.table })] }
}

function uniqueTrial(index: UniqueKey): Trial {
  return { ...EMPTY_TRIAL, how: `UNIQUE ${keyText(index)} on ${index.table}`, index }
}

/** Suggests a lock order. This remedy cannot be tested, because we cannot reorder a task's statements. */
function orderedLocking(finding: FindingToRemedy): Proposal {
  const remedy = 'ordered locking'
  if (finding.deadlock === undefined) return { remedy, reason: NO_DEADLOCK }
  const stuck = new Set(finding.deadlock.map(({ task }) => task))
  const lockers = new Map<string, Set<string>>()
  for (const step of finding.steps) {
    const access = accessOf(step)
    if (access === undefined || access.kind === 'insert' || !stuck.has(step.task)) continue
    const row = `${access.table} where ${access.where}`
    lockers.set(row, (lockers.get(row) ?? new Set()).add(step.task))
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
    trials: [{ ...EMPTY_TRIAL, how: `${again.join(', ')} run again on ${on}`, again, againOn: [on] }],
  }
}

function responsible(finding: FindingToRemedy): RowAccess[] {
  return finding.steps
    .filter((step) => finding.responsible.includes(step.number))
    .flatMap((step) => accessOf(step) ?? [])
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
