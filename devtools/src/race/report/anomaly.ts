/**
 * Names the anomaly in a schedule that is already known to be wrong, such as "lost update" or "write skew".
 *
 * The diagnosis is a heuristic that compares the tables and the order of the statements. It chooses the
 * wording of the report, but never decides whether a schedule is a race.
 */

import { changesColumnsOf, isBookkeeping, isWrite, mayTouchSameRow } from '../../sql/accesses.ts'
import { analyze, isOpenAfter } from '../../sql/analyze.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import type { OutcomeChange } from '../oracle/difference.ts'
import type { WaitEdge } from '../scheduler/run-record.ts'
import type { Step } from '../scheduler/task.ts'
import type { Advice, RaceAnomaly } from './remedy-result.ts'
import { numberedColumn, type RowAccess, rowAccessesOf, touchSameRows } from './row-access.ts'

export type { RaceAnomaly }

export interface Diagnosis {
  readonly anomaly: RaceAnomaly
  /** The numbers of the steps that cause the anomaly. */
  readonly responsible: readonly number[]
  /** The standard fixes for the anomaly, the best first. */
  readonly advice: readonly Advice[]
  /** Names the racing accesses without their values, as in `read account(id), update account(id) balance`. */
  readonly cause: string
}

export interface Evidence {
  readonly steps: readonly Step[]
  readonly deadlock: readonly WaitEdge[] | undefined
  /** How the outcome differs from a serial order. */
  readonly changes?: readonly OutcomeChange[] | undefined
  /** The step after which a preemption causes the race. */
  readonly decision?: number | undefined
}

/** A task reads (`read`) and later writes (`own`), but its read has missed another task's write (`other`). */
interface StaleRead {
  readonly read: RowAccess
  readonly other: RowAccess
  readonly own: RowAccess
}

const SERIALIZABLE: Advice = { remedy: 'serializable', text: 'SERIALIZABLE with retry' }
const ROW_LOCK: Advice = {
  remedy: 'row lock',
  text: 'a row lock (SELECT … FOR NO KEY UPDATE, or lockRows, inside one transaction)',
}

/** Names the anomaly, based on the order of the tasks' reads and writes. Does no I/O. */
export function diagnose(evidence: Evidence, catalog: SqlCatalog): Diagnosis {
  const { steps, deadlock } = evidence
  if (deadlock !== undefined) {
    const waiting = steps.filter(({ waitedFor }) => waitedFor !== undefined)
    return {
      ...diagnosisOf('deadlock', rowAccessesOf(waiting, catalog), [
        {
          text: 'ordered locking: let every task lock the rows in the same order (ORDER BY the key, FOR NO KEY UPDATE)',
        },
        { remedy: 'retry', text: 'retry the transaction on 40P01' },
      ]),
      responsible: waiting.map(({ number }) => number),
    }
  }
  const shared = sharedTransaction(steps)
  if (shared !== undefined) {
    const text =
      'a connection for each request: the tasks share one connection, so they also share its transaction, ' +
      'and neither locks nor SERIALIZABLE help. Use pool.connect() for each transaction'
    return { ...diagnosisOf('shared connection', [], [{ text }]), responsible: shared }
  }
  const all = rowAccessesOf(steps, catalog)
  const isOnlyResult = evidence.changes?.every(({ kind }) => kind === 'result') === true
  const refused = isOnlyResult ? unhandledRefusal(steps, all) : undefined
  if (refused !== undefined) return refused
  const accesses = all.filter(({ step }) => step.error === undefined)
  const stale = staleReadsOf(accesses)
  const explains = explainer(evidence.changes ?? [])
  const decided = stale.filter(({ read }) => read.step.number === evidence.decision)
  // A large application has many stale reads, so try the likeliest causes first. A read is a likely cause if the write
  // after it touches data that ended up wrong (`explains`), or if the task was interrupted right after it (`decided`).
  for (const some of [decided.filter(explains), stale.filter(explains), decided, stale]) {
    const found = fromStaleReads(some, accesses)
    if (found !== undefined) return found
  }
  return dirtyRead(accesses) ?? repeatedRead(accesses) ?? unexplained(steps, decided[0] ?? stale[0])
}

function diagnosisOf(
  anomaly: RaceAnomaly,
  accesses: readonly RowAccess[],
  advice: readonly Advice[],
): Diagnosis {
  const names = accesses.map(({ kind, table, keys, sets = [] }) => {
    const columns = sets.filter((column) => !isBookkeeping(column)).sort()
    return `${kind} ${table}${kind === 'insert' ? '' : `(${[...keys.keys()].sort()})`} ${columns}`.trim()
  })
  return {
    anomaly,
    responsible: [...new Set(accesses.map(({ step }) => step.number))],
    advice,
    cause: [...new Set(names)].sort().join(', ') || anomaly,
  }
}

export const CATCH_VIOLATION = 'catch the unique violation (or use INSERT … ON CONFLICT)'

/** Advice for unhandled errors by which the database rejected a conflicting write, keyed by SQLSTATE. */
const REFUSALS: Readonly<Record<string, readonly [RaceAnomaly, string]>> = {
  23505: ['check-then-insert', `${CATCH_VIOLATION} and repeat the check`],
  23503: ['error', 'catch the foreign key violation, and respond as if the row had never existed'],
  40001: ['error', 'retry the transaction on 40001'],
}

function unhandledRefusal(steps: readonly Step[], all: readonly RowAccess[]): Diagnosis | undefined {
  const failed = steps.find(({ error = '' }) => error.slice(0, 5) in REFUSALS)
  const [anomaly, text] = REFUSALS[failed?.error?.slice(0, 5) ?? ''] ?? []
  if (failed === undefined || anomaly === undefined || text === undefined) return undefined
  const stale = staleReadsOf(all).find(
    ({ own, other }) => own.step === failed && (anomaly === 'error' || own.table === other.table),
  )
  const accesses =
    stale === undefined ? all.filter(({ step }) => step === failed) : [stale.read, stale.other, stale.own]
  const diagnosis = diagnosisOf(anomaly, accesses, [{ text, isAlternative: true }])
  return { ...diagnosis, responsible: [...new Set([...diagnosis.responsible, failed.number])] }
}

function staleReadsOf(accesses: readonly RowAccess[]): StaleRead[] {
  const writes = accesses.filter(isWrite)
  const all = accesses
    .filter((read) => !isWrite(read))
    .flatMap((read) =>
      writes
        .filter(
          (other) =>
            other.task !== read.task &&
            other.visibleAt > read.at &&
            mayTouchSameRow(other, read) &&
            !isInVain(other),
        )
        .flatMap((other) =>
          writes
            .filter((own) => own.task === read.task && own.at > read.at && !isIdleCleanup(own, other))
            .map((own) => ({ read, other, own })),
        ),
    )
  const doubts = ({ read, other, own }: StaleRead): boolean[] => [
    other.sets?.every(isBookkeeping) || !changesColumnsOf(other, read),
    own.sets?.every(isBookkeeping) === true,
    // The task read one row but then wrote in bulk, say to delete expired rows. The two are probably unrelated.
    own.keys.size === 0 && read.keys.size > 0,
    own.kind !== other.kind,
    other.at < read.at,
  ]
  const weight = (stale: StaleRead): number =>
    doubts(stale).reduce((sum, doubt) => 2 * sum + Number(doubt), 0)
  return all.sort((a, b) => weight(a) - weight(b))
}

/**
 * True if the write `own` looks like routine cleanup, such as a DELETE of expired rows that found none. It changed
 * nothing and targets no specific row, whereas the other task's write does target one.
 */
function isIdleCleanup(own: RowAccess, other: RowAccess): boolean {
  return isInVain(own) && own.keys.size === 0 && other.keys.size > 0
}

/** True if the server has reported that the write changed no row. */
function isInVain({ step, isDirect }: RowAccess): boolean {
  return (
    isDirect &&
    step.result?.rowCount === 0 &&
    step.result.command !== 'SELECT' &&
    analyze(step.text).length === 1
  )
}

/**
 * Returns a test for whether a stale read can explain the wrong outcome. It can if the task's later write touches a
 * table or column that is listed in `changes`.
 */
function explainer(changes: readonly OutcomeChange[]): (stale: StaleRead) => boolean {
  return ({ own, other }) =>
    own.table === other.table &&
    changes.some((change) => {
      if (change.kind === 'result' || change.table.replace(/^.*\./, '') !== own.table) return false
      if (change.kind !== 'row') return own.kind !== 'update'
      return change.columns.some(({ column }) => own.sets?.includes(column) ?? own.kind === 'upsert')
    })
}

function fromStaleReads(stale: readonly StaleRead[], accesses: readonly RowAccess[]): Diagnosis | undefined {
  const named = (anomaly: RaceAnomaly, { read, other, own }: StaleRead, ...advice: Advice[]): Diagnosis =>
    diagnosisOf(anomaly, [read, other, own], advice)
  const lost = stale.find(
    ({ other, own }) =>
      own.at > other.at && own.kind !== 'insert' && other.kind !== 'insert' && touchSameRows(own, other),
  )
  if (lost !== undefined && [lost.own.kind, lost.other.kind].every((kind) => kind === 'delete'))
    return named(
      'check-then-delete',
      lost,
      { text: 'DELETE … RETURNING first, and go on only if it returned the row', isAlternative: true },
      ROW_LOCK,
    )
  if (lost !== undefined) {
    // An UPDATE like `SET n = n - 1` is already atomic, so the fix is to move the check into its WHERE clause.
    const text = lost.own.computes
      ? 'the condition in the UPDATE itself (such as WHERE balance >= amount) with a check of the affected row count'
      : 'one UPDATE that computes the new value'
    return named(
      'lost update',
      lost,
      ROW_LOCK,
      { remedy: 'version check', text: 'a version check' },
      { text, isAlternative: true },
    )
  }
  const inserted = stale.find(
    ({ other, own }) => other.kind === 'insert' && own.kind === 'insert' && own.table === other.table,
  )
  if (inserted !== undefined) {
    const numbered = numberedColumn(inserted.read, inserted.own)
    if (numbered !== undefined)
      return named(
        'check-then-insert',
        inserted,
        {
          remedy: 'unique constraint',
          text: `a unique constraint on ${numbered} with a retry after a violation`,
        },
        { text: 'a sequence', isAlternative: true },
      )
    if (inserted.read.counts)
      return named(
        'phantom',
        inserted,
        {
          remedy: 'row lock',
          text: 'a lock on the row that defines the limit (SELECT … FOR NO KEY UPDATE on the parent)',
        },
        SERIALIZABLE,
      )
    return named(
      'check-then-insert',
      inserted,
      {
        remedy: 'unique constraint',
        text: 'a unique constraint (catch its violation, or use INSERT … ON CONFLICT)',
      },
      { remedy: 'row lock', text: 'a lock on the parent row' },
      SERIALIZABLE,
    )
  }
  const skew = stale.find(({ other, own }) =>
    accesses.some(
      (read) =>
        !isWrite(read) && read.task === other.task && read.at < own.visibleAt && read.table === own.table,
    ),
  )
  const text = 'a lock on every row that the decision depends on (SELECT … FOR NO KEY UPDATE)'
  return skew && named('write skew', skew, SERIALIZABLE, { remedy: 'row lock', text })
}

/** Finds a read between two writes of another task that are not in one transaction. */
function dirtyRead(accesses: readonly RowAccess[]): Diagnosis | undefined {
  const writes = accesses.filter(isWrite)
  const text = 'one transaction around both writes, so that other tasks cannot read the intermediate state'
  for (const read of accesses.filter((one) => !isWrite(one)))
    for (const first of writes.filter(
      (one) => one.task !== read.task && one.visibleAt < read.at && touchSameRows(one, read),
    )) {
      const last = writes.find(
        (one) =>
          one.task === first.task &&
          one.visibleAt > read.at &&
          one.kind !== 'insert' &&
          touchSameRows(one, first),
      )
      if (last !== undefined) return diagnosisOf('dirty read', [first, read, last], [{ text }])
    }
  return undefined
}

/** Finds two reads of one table, between which another task has changed it. */
function repeatedRead(accesses: readonly RowAccess[]): Diagnosis | undefined {
  const reads = accesses.filter((one) => !isWrite(one))
  const text = 'REPEATABLE READ or SERIALIZABLE with retry, so that both reads see one snapshot'
  for (const first of reads)
    for (const again of reads.filter(
      ({ task, table, at }) => task === first.task && table === first.table && at > first.at,
    )) {
      const write = accesses.find(
        (one) =>
          isWrite(one) &&
          one.task !== first.task &&
          one.table === first.table &&
          one.visibleAt > first.at &&
          one.visibleAt < again.at,
      )
      if (write !== undefined)
        return diagnosisOf('phantom', [first, write, again], [{ remedy: 'serializable', text }])
    }
  return undefined
}

function unexplained(steps: readonly Step[], stale: StaleRead | undefined): Diagnosis {
  const outside =
    'the race is outside the database: move the shared state into the database, or protect it with a lock'
  return diagnosisOf(
    'not serializable',
    stale === undefined ? [] : [stale.read, stale.other, stale.own],
    steps.every(({ kind }) => kind !== 'statement')
      ? [{ text: outside }]
      : [
          SERIALIZABLE,
          { remedy: 'row lock', text: 'a lock on the rows that the task reads before it writes' },
        ],
  )
}

/**
 * Detects two tasks that share a transaction. Returns two step numbers: the BEGIN of one task, and a
 * statement of the other task.
 */
function sharedTransaction(steps: readonly Step[]): number[] | undefined {
  const open = new Map<number, Step>()
  for (const step of steps) {
    const { connection, autocommit } = step
    if (connection === undefined || autocommit) continue
    const begun = open.get(connection)
    if (begun !== undefined && begun.task !== step.task) return [begun.number, step.number]
    if (isOpenAfter(step, begun !== undefined)) open.set(connection, begun ?? step)
    else open.delete(connection)
  }
  return undefined
}
