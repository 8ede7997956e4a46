import { relative } from 'node:path'
import { isWrite, mayTouchSameRow } from '../../sql/accesses.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import { checkedKey, quotedName } from '../../sql/conditions.ts'
import { isPlainSelect, outerJoinedTables, type RowLockClause, whyNotLockable } from '../../sql/rewrite.ts'
import type { StatementRewriter } from '../postgres/statement-rewriter.ts'
import { keyText, type UniqueKey } from '../postgres/unique-index.ts'
import { CATCH_VIOLATION } from '../report/anomaly.ts'
import type { RemedyName } from '../report/remedy-result.ts'
import type { RaceFinding, ReportedStep } from '../report/report.ts'
import {
  isIdentifiedBy,
  numberedColumn,
  type RowAccess,
  rowAccessesOf,
  whereOf,
} from '../report/row-access.ts'
import { placeText } from '../report/source-location.ts'
import type { Step } from '../scheduler/task.ts'
import { selectsByKeyOf } from './parent-row.ts'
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
  /**
   * Set if the trial can apply only part of the remedy, and says why. If the race then still occurs, the remedy is
   * reported as "not tried", because the full remedy might have worked.
   */
  readonly incomplete?: string
}

/** The trials for a remedy, best first, or the reason why the remedy cannot be tried. */
export type Proposal = { readonly remedy: RemedyName } & (
  | { readonly trials: readonly Trial[] }
  | { readonly reason: string }
)

export type FindingToRemedy = Pick<RaceFinding, 'anomaly' | 'steps' | 'responsible' | 'deadlock'>

const EMPTY_TRIAL: Trial = { how: '', change: '', wrapped: [], begin: 'begin', again: [], againOn: [] }
const AROUND_ALL = 'in one transaction around all statements'
const NO_DEADLOCK = 'the finding is not a deadlock'

/** All table accesses in a finding's schedule, and the subset that causes the race. */
interface Accesses {
  readonly all: readonly RowAccess[]
  readonly responsible: readonly RowAccess[]
}

/** No remedy is tried for these anomalies, because a trial cannot change how code manages connections or memory. */
const WITHOUT_TRIAL: readonly FindingToRemedy['anomaly'][] = [
  'shared connection',
  'transaction left open',
  'session state left',
  'state outlives setup',
]

/** Works out how to apply each standard remedy without changing the user's code. */
export function propose(finding: FindingToRemedy, tasks: readonly string[], catalog: SqlCatalog): Proposal[] {
  if (WITHOUT_TRIAL.includes(finding.anomaly) || isUnhandledSerializationFailure(finding)) return []
  const facts = tasks.map((task) => transactionUsageOf(task, finding.steps))
  const all = rowAccessesOf(finding.steps, catalog)
  const accesses = { all, responsible: all.filter(({ step }) => finding.responsible.includes(step.number)) }
  return [
    rowLock(accesses, facts, catalog),
    versionCheck(all, facts),
    uniqueConstraint(accesses, facts),
    serializableTasks(facts, finding.deadlock === undefined && tablesToOrder(all).length > 0),
    orderedLocking(finding, all),
    ...(finding.deadlock === undefined ? [] : [retryRemedy(facts, '40P01')]),
  ]
}

/** True if the finding is just an unhandled serialization failure. The rows are correct, so the fix is a retry. */
function isUnhandledSerializationFailure({ anomaly, steps, responsible }: FindingToRemedy): boolean {
  return (
    anomaly === 'error' &&
    steps.some(({ number, error }) => responsible.includes(number) && error?.startsWith('40001'))
  )
}

function rowLock(
  { all, responsible }: Accesses,
  facts: readonly TransactionUsage[],
  catalog: SqlCatalog,
): Proposal {
  const remedy = 'row lock'
  const reads = all.filter((access) => !isWrite(access))
  const writing = reads.filter((read) =>
    all.some((own) => own.task === read.task && own.at > read.at && isWrite(own)),
  )
  const tables = new Set(responsible.filter(isWrite).map(({ table }) => table))
  const stale = responsible.filter((access) => !isWrite(access))
  const near = reads.filter(
    (read) => stale.includes(read) || (writing.includes(read) && takesPart(read, responsible)),
  )
  const withParents = reads.filter(
    (read) =>
      near.includes(read) ||
      (writing.includes(read) && stale.some((one) => selectsByKeyOf(one, read, catalog))),
  )
  const isLockable = ({ step }: RowAccess): boolean => whyNotLockable(step.text) === undefined
  const joined = near.find(
    ({ step, table }) => tables.has(table) && outerJoinedTables(step.text).includes(table),
  )
  const partly = joined && {
    incomplete: `a row lock cannot be added to the outer join at step ${joined.step.number}`,
  }
  // First try to lock only the reads involved in the race. Then also lock their parent rows.
  const trials = [near, withParents].flatMap((some) => {
    const locked = some.filter(isLockable)
    return locked.some(hasFoundRow) ? [{ ...lockTrial(locked, all, facts), ...partly }] : []
  })
  if (trials.length > 0)
    return { remedy, trials: trials.filter(({ how }, at) => at === 0 || how !== trials[0]?.how) }
  if (partly !== undefined) return { remedy, reason: partly.incomplete }
  const [first] = stepsOf(near)
  if (first === undefined)
    return {
      remedy,
      reason: writing.length === 0 ? 'no task reads before it writes' : 'no read takes part in the race',
    }
  const why = whyNotLockable(first.text) ?? 'it has found no row'
  return { remedy, reason: `a row lock cannot be added to step ${first.number}: ${why}` }
}

/**
 * True if locking the rows of `read` could prevent the race. A racing write must target the same table, and one of
 * these must hold:
 * - `read` has the same SQL as one of the stale reads.
 * - The race is about existing rows: every stale read found a row, and the write is not an insert.
 *
 * The second rule excludes races on a count or a missing row. For example, locking the caller's row in `users` does
 * not stop another task from taking a free user name.
 */
function takesPart(read: RowAccess, responsible: readonly RowAccess[]): boolean {
  const stale = responsible.filter((access) => !isWrite(access))
  const writes = responsible.filter((access) => isWrite(access) && access.table === read.table)
  if (writes.length > 0 && stale.some(({ step }) => step.text === read.step.text)) return true
  return stale.every(hasFoundRow) && writes.some(({ kind }) => kind !== 'insert')
}

/** False if the read has returned no row, or only a count. Locking it would lock nothing. */
export function hasFoundRow({ step, counts, isDirect }: RowAccess): boolean {
  return step.result?.rowCount !== 0 && !(counts && isDirect)
}

/**
 * Returns the tables in which a task locks or changes two different rows in separate statements, as in a transfer.
 * Two such transactions can deadlock if they lock the rows in opposite orders.
 */
function tablesToOrder(accesses: readonly RowAccess[], locked: readonly RowAccess[] = []): string[] {
  const locking = [...locked, ...accesses.filter((one) => isWrite(one) && one.kind !== 'insert')]
  const isSecondRow = (a: RowAccess, b: RowAccess) =>
    a.task === b.task &&
    a.table === b.table &&
    a.step.number < b.step.number &&
    !mayTouchSameRow(a, b) &&
    !mayTouchSameRow(b, a)
  return [...new Set(locking.filter((b) => locking.some((a) => isSecondRow(a, b))).map(({ table }) => table))]
}

/** True if the same task has sent a write before `access`. */
function followsWrite(access: RowAccess, all: readonly RowAccess[]): boolean {
  return all.some((own) => own.task === access.task && own.step.number < access.step.number && isWrite(own))
}

/**
 * Chooses the lock mode. We prefer FOR NO KEY UPDATE, because FOR UPDATE conflicts with foreign key checks, and so
 * deadlocks if both tasks have already inserted a child row. FOR UPDATE is needed in two cases:
 * - A task deletes from a table whose rows are locked.
 * - A task inserts without taking the lock, so only its foreign key check can make it wait.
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

/**
 * Describes the row lock remedy for the report, as in `a row lock on account at app.ts:12`. Reads that returned no row
 * are omitted, because they have nothing to lock.
 * @param all every access of the schedule
 */
export function rowLockText(
  reads: readonly RowAccess[],
  all: readonly RowAccess[],
  lock: RowLockClause = 'FOR NO KEY UPDATE',
): string {
  const found = reads.filter(hasFoundRow)
  const locking = found.filter(({ step, table }) => !outerJoinedTables(step.text).includes(table))
  const tablesAt = new Map<string, Set<string>>()
  for (const { step, table } of locking.length > 0 ? locking : found) {
    const { location } = step as Partial<ReportedStep>
    const line = location && ` at ${placeText({ ...location, file: relative(process.cwd(), location.file) })}`
    tablesAt.set(line ?? '', (tablesAt.get(line ?? '') ?? new Set<string>()).add(table))
  }
  const places = [...tablesAt].map(([line, tables]) => `on ${[...tables].join(', ')}${line}`).join(' and ')
  // The advice must match what was tested. The trial runs the whole task in one transaction, so a write before the
  // reads keeps its locks too, and the fix may depend on that. In that case, tell the user to put all statements in
  // one transaction.
  const isFirst = found.some((read) => !followsWrite(read, all))
  const extent = isFirst ? 'in one transaction with the writes that follow' : AROUND_ALL
  const ordered = tablesToOrder(all, found)
  return ordered.length === 0
    ? `a row lock ${places} (SELECT … ${lock}, ${extent})`
    : `ordered row locks ${places} (first lock all the rows that it uses of ${ordered.join(' and of ')}, ` +
        `with one SELECT … ORDER BY the key ${lock}, ${extent})`
}

function lockTrial(
  reads: readonly RowAccess[],
  all: readonly RowAccess[],
  facts: readonly TransactionUsage[],
): Trial {
  const steps = stepsOf(reads)
  const lock = lockFor(reads, all)
  const wrapped = tasksToWrap(facts)
  return {
    ...EMPTY_TRIAL,
    how: `${lock} at ${stepsText(steps)}${wrappedText(wrapped)}`,
    change: rowLockText(reads, all, lock),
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

/** @param mayDeadlock true if other arguments could make the tasks lock the same rows in the opposite order */
function serializableTasks(facts: readonly TransactionUsage[], mayDeadlock: boolean): Proposal {
  // Wrap a task in one transaction if it uses several, or if it sends statements outside a transaction. Those
  // statements would otherwise run at the default isolation level.
  const wrapped = facts.flatMap(({ task, transactions, alone }) =>
    alone > 0 || transactions > 1 ? task : [],
  )
  const again = [...new Set([...wrapped, ...restartable(facts)])]
  const retry = mayDeadlock
    ? 'SERIALIZABLE with retry, also after a deadlock (40P01)'
    : 'SERIALIZABLE with retry'
  return {
    remedy: 'serializable',
    trials: [
      {
        how: `every transaction SERIALIZABLE${wrappedText(wrapped)}${againText(again)}`,
        change: wrapped.length > 0 ? `${retry}, ${AROUND_ALL}` : retry,
        rewriter: new SerializableTransactions(),
        wrapped,
        begin: 'begin isolation level serializable',
        again,
        againOn: mayDeadlock ? ['40001', '40P01'] : ['40001'],
      },
    ],
  }
}

function uniqueConstraint({ all, responsible }: Accesses, facts: readonly TransactionUsage[]): Proposal {
  const remedy = 'unique constraint'
  const insert = responsible.find(({ kind }) => kind === 'insert')
  const read = responsible.find(({ kind, table }) => kind === 'read' && table === insert?.table)
  if (insert === undefined || read === undefined)
    return { remedy, reason: 'no task inserts a row after checking whether it exists' }
  const table = [insert.schema ?? [], insert.table].flat().map(quotedName).join('.')
  const numbered = numberedColumn(read, insert)
  const key = read.isDirect ? checkedKey(read.condition) : undefined
  // If the task writes before its insert, wrap it in a transaction, so that a retry does not apply those writes
  // twice.
  const tasks = {
    again: facts.map(({ task }) => task),
    wrapped: followsWrite(insert, all) ? tasksToWrap(facts) : [],
    isRefused: responsible.some(({ step }) => step.error?.startsWith('23505')),
  }
  if (numbered !== undefined) {
    const columns = [...(key?.columns ?? []), quotedName(numbered)]
    return { remedy, trials: uniqueTrials({ ...key, table, columns }, 'retry with the next number', tasks) }
  }
  if (read.counts) return { remedy, reason: 'a unique key cannot limit the number of rows' }
  if (key === undefined)
    return {
      remedy,
      reason: `"${whereOf(read)}" at step ${read.step.number} does not compare columns with values`,
    }
  return { remedy, trials: uniqueTrials({ ...key, table }, 'repeat the check', tasks) }
}

/**
 * The first trial only adds the index, which is enough if the code already handles a violation. The second also
 * handles the violation, by running the task again.
 * @param handling tells the user what to do after a violation, which would otherwise be a server error
 */
function uniqueTrials(
  index: UniqueKey,
  handling: string,
  { again, wrapped, isRefused }: Pick<Trial, 'again' | 'wrapped'> & { readonly isRefused: boolean },
): Trial[] {
  const how = `UNIQUE ${keyText(index)} on ${index.table}`
  // If the database rejected the duplicate, the constraint already exists, so only advise catching its error.
  const change = (steps: string) =>
    isRefused
      ? `${CATCH_VIOLATION} and ${steps}`
      : `a unique constraint: ${how} (catch its violation, 23505, and ${steps})`
  return [
    { ...EMPTY_TRIAL, how, change: change(handling), index },
    {
      ...EMPTY_TRIAL,
      how: `${how}${wrappedText(wrapped)}${againText(again, '23505')}`,
      change: change(wrapped.length > 0 ? `start again, ${AROUND_ALL}` : handling),
      index,
      wrapped,
      again,
      againOn: ['23505'],
    },
  ]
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

/**
 * Returns the tasks to wrap in one transaction. These tasks use several transactions, so they could release a lock
 * between their read and their write.
 *
 * A task that raises its isolation level is not wrapped, because the outer transaction would override that level. The
 * trial could then pass under READ COMMITTED, although under REPEATABLE READ the task would still read its old
 * snapshot.
 */
function tasksToWrap(facts: readonly TransactionUsage[]): string[] {
  return facts.flatMap(({ task, transactions, alone, raisesIsolation }) =>
    transactions + alone > 1 && !raisesIsolation ? task : [],
  )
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
