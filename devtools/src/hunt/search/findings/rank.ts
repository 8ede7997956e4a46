/**
 * Classifies a race by its kind of harm, called its *rank*, such as a lost update. The rank is derived from the HTTP
 * statuses, the columns that end up wrong, and the values of extra rows. Pure.
 *
 * A race is compared with the *serial orders*, in which calls A and B run one after the other.
 *
 * A finding with a harmless rank is a *note*, and does not fail the build. A race is therefore downgraded to a note
 * only if there is evidence that no data is lost.
 */
import { unescape as decoded } from 'node:querystring'
import type { RaceFinding, ReportedStep } from '../../../race/index.ts'
import {
  GENERATED,
  harmOf,
  isOnlyCombination,
  type OutcomeChange,
  tellingChanges,
} from '../../../race/oracle/difference.ts'
import { byHarm, statusClassOf } from '../../../race/oracle/harm.ts'
import type { RunOutcome } from '../../../race/oracle/outcome.ts'
import { missingSerialError } from '../../../race/report/difference-text.ts'
import { accessesOf, isBookkeeping, isWrite, type TableAccess } from '../../../sql/accesses.ts'
import { EMPTY_CATALOG } from '../../../sql/catalog.ts'
import { keyText } from '../../../sql/conditions.ts'
import type { Action } from '../../model.ts'
import { segmentsOf } from '../../protocols/requests.ts'
import { isSentBy, recordsHarmlessEdit } from './repeated-record.ts'
import { isTimeDrift } from './timestamps.ts'

const FAILURES = ['passed limit', 'lost update', 'half done', 'wrong rows', 'wrong status'] as const
const NOTES = [
  'repeated record',
  'error beside a delete',
  'differing timestamp',
  'repeated delete',
  'repeated rename',
  'differing body',
] as const
const RANKS = [...FAILURES, ...NOTES]

export type Rank = (typeof RANKS)[number]

export interface Ranked {
  readonly rank: Rank
  /** The finding without its harmless differences in timestamps. If nothing else is wrong, the unchanged finding. */
  readonly finding: RaceFinding
}

/** The calls A and B, with the requests that were actually sent. */
export type Calls = readonly Pick<Action, 'name' | 'request'>[]

/** Compares two ranks for sorting, so that the more harmful one comes first. */
export function byRank(a: Rank, b: Rank): number {
  return RANKS.indexOf(a) - RANKS.indexOf(b)
}

export function isNote(rank: Rank): boolean {
  return NOTES.some((note) => note === rank)
}

export function ranked(given: RaceFinding, calls: Calls): Ranked {
  const finding = withoutTimeDrift(given)
  if (finding.harm === 'body')
    return { rank: given.harm === 'body' ? 'differing body' : 'differing timestamp', finding: given }
  return { rank: rankOf(finding, calls), finding }
}

function rankOf(finding: RaceFinding, calls: Calls): Rank {
  const { harm, anomaly, deadlock } = finding
  if (deadlock !== undefined) return harm === 'rows' ? 'wrong rows' : 'wrong status'
  const second = secondCallOf(finding)
  if (harm === 'status') {
    if (isRepeatedDelete(finding, calls)) return 'repeated delete'
    if (second !== undefined && isRepeatedRename(finding, calls)) return 'repeated rename'
    if (removalOf(finding, calls) !== undefined) return 'error beside a delete'
    return second === 'is rejected' ? 'passed limit' : 'wrong status'
  }
  // Both calls succeeded. If they ran one after the other, the second would get a different response. Treat that
  // response as a rejection even without a 4xx status, because an HTML form shows its errors with status 200.
  if (second !== undefined) return 'passed limit'
  if (anomaly === 'lost update' && hasWrongColumn(finding)) return 'lost update'
  return recordsHarmlessEdit(finding, calls) ? 'repeated record' : 'wrong rows'
}

/**
 * For a race in which both calls succeeded, says what should have happened to the second one. For example, of two
 * bookings of the last seat, the second `is rejected` when they run one after the other. Returns undefined if a call
 * failed in the race, or if running second does not change its result.
 */
export function secondCallOf(finding: RaceFinding): 'is rejected' | 'gets a different response' | undefined {
  if (missingSerialError(finding) !== undefined) return 'is rejected'
  const { outcome, serial } = finding
  const seconds = serial.flatMap(({ order: [, task], outcome: alone }) =>
    task === undefined ? [] : { usual: classOf(alone, task), now: classOf(outcome, task) },
  )
  if (seconds.length === 0 || seconds.some(({ usual, now }) => usual === now || isDeclined(now)))
    return undefined
  return seconds.every(({ usual }) => isDeclined(usual)) ? 'is rejected' : 'gets a different response'
}

/** Returns the class of the status with which call A or B has ended, such as `success`, `refusal` or `failure`. */
export function classOf({ values, errors }: RunOutcome, task: string): string {
  const at = 'AB'.indexOf(task)
  if (errors[at] !== undefined) return 'failure'
  const json = values[at]
  return statusClassOf(json?.startsWith('{') ? JSON.parse(json) : undefined).replace(GENERATED, '#')
}

function isDeclined(statusClass: string): boolean {
  return /^(refusal|failure)$|with an error$/.test(statusClass)
}

/** True if a row that the calls update ends up with a value that no serial order has. Inserted rows do not count. */
export function hasWrongColumn(finding: RaceFinding): boolean {
  const { difference } = finding
  if (difference === undefined || isOnlyCombination(difference)) return false
  const updated = updatedTablesOf(finding)
  return tellingChanges(difference).some(
    (change) =>
      change.kind === 'row' &&
      harmOf(change) === 'rows' &&
      updated.includes(change.table.replace(/^.*\./, '')),
  )
}

/**
 * Returns the tables in which a statement may have updated an existing row. That includes each table that only a
 * trigger writes, because the kind of that write is unknown.
 */
function updatedTablesOf({ steps }: RaceFinding): string[] {
  return steps.flatMap((step) =>
    step.writes.filter((table) => {
      const direct = accessesIn([step]).filter((one) => isWrite(one) && one.table === table)
      return direct.length === 0 || direct.some(({ kind }) => kind !== 'insert' && kind !== 'delete')
    }),
  )
}

function withoutTimeDrift(finding: RaceFinding): RaceFinding {
  const { difference, deadlock } = finding
  if (difference === undefined || deadlock !== undefined) return finding
  const changes = difference.changes.flatMap((change): OutcomeChange[] => {
    if (change.kind !== 'row') return [change]
    const columns = change.columns.filter(
      ({ column, is, instead }) => !isTimeDrift(is, instead, isBookkeeping(column)),
    )
    return columns.length === 0 ? [] : [{ ...change, columns }]
  })
  const [harm = 'body'] = changes.map(harmOf).sort(byHarm)
  // `harm` is recomputed from the changed values alone, so it misses faults such as a transaction that is left open.
  // Use it only if ignoring the timestamps has changed the severity.
  const isSame = harm === difference.harm
  return { ...finding, harm: isSame ? finding.harm : harm, difference: { ...difference, changes, harm } }
}

/**
 * Matches the name of a route that deletes something or logs out, which may safely succeed twice. We have to rely on
 * the name, because the SQL is the same as for redeeming a one-time code, which must succeed only once.
 */
const REMOVAL = /^DELETE |(\b|_)(delete|destroy|(log|sign)[-_]?out|log[-_]?off)(\b|_)/i
/**
 * Matches route names that may or may not mean a deletion: "remove" can withdraw money, and "sign off" can approve
 * something. Such a route counts as a deletion only if it really deletes a row.
 */
const AMBIGUOUS = /(\b|_)(remove|sign[-_]?off|unsubscribe|unfollow)(\b|_)/i

function isRemoval({ name }: Calls[number], steps: readonly ReportedStep[]): boolean {
  const words = name.replace(/([a-z])([A-Z])/g, '$1 $2')
  const deletes = ({ result }: ReportedStep) => result?.command === 'DELETE' && result.rowCount
  return REMOVAL.test(words) || (AMBIGUOUS.test(words) && steps.some(deletes))
}

/** True if two deletes or sign-outs both report success. */
function isRepeatedDelete({ difference, steps }: RaceFinding, calls: Calls): boolean {
  const isSuccess = (change: OutcomeChange) =>
    change.kind === 'result' && !change.fields.some(({ path, is }) => path === 'status' && Number(is) >= 400)
  return calls.every((call) => isRemoval(call, steps)) && difference?.changes.every(isSuccess) === true
}

/**
 * True if both calls rename the value that identifies the row in their URL, such as a slug. In a serial run, the second
 * call fails only because that URL no longer exists, so it is harmless if both succeed.
 */
function isRepeatedRename({ steps }: RaceFinding, calls: Calls): boolean {
  return calls.every(({ request }, at) => {
    const accesses = accessesIn(steps.filter(({ task }) => task === 'AB'[at]))
    const path = segmentsOf(decoded(request?.url ?? '')).map(keyText)
    const renames = ({ table, assigned }: TableAccess) =>
      [...assigned].some(
        ([column, value]) =>
          isSentBy(request, value) &&
          accesses.some(
            (read) =>
              read.table === table &&
              read.keys.has(column) &&
              path.includes(read.keys.get(column)) &&
              read.keys.get(column) !== keyText(value),
          ),
      )
    return accesses.some(renames)
  })
}

function accessesIn(steps: readonly ReportedStep[]): TableAccess[] {
  return steps.flatMap((step) => accessesOf(step, EMPTY_CATALOG))
}

/** Matches the SQLSTATEs for a violated foreign key or NOT NULL, which a write gets if its parent row was deleted. */
const LOST_PARENT = /^2350[23]/

/**
 * If one call fails only because the other has deleted a row that it has read, returns the deleting call and the table.
 * Replacing the row, as the rotation of a token does, does not count as a delete.
 */
export function removalOf(
  finding: RaceFinding,
  calls: Calls,
): { readonly task: string; readonly table: string } | undefined {
  const { steps } = finding
  const [victim] = failedTasksOf(finding)
  const own = steps.filter(({ task }) => task === victim)
  if (victim === undefined || own.some(({ error }) => error !== undefined && !LOST_PARENT.test(error)))
    return undefined
  const task = victim === 'A' ? 'B' : 'A'
  const theirs = steps.filter((step) => step.task === task && step.result?.rowCount !== 0)
  const isSoft = isRemoval(calls['AB'.indexOf(task)] as Calls[number], steps)
  const removed = theirs.flatMap((step) =>
    accessesIn([step]).filter(
      ({ kind, table }) =>
        (kind === 'delete' || (kind === 'update' && isSoft)) &&
        accessesIn(own.filter(({ number }) => number < step.number)).some((one) => one.table === table),
    ),
  )
  const isReplaced = accessesIn(theirs).some(
    ({ kind, table }) => kind === 'insert' && removed.some((one) => one.table === table),
  )
  // Report the table that was deleted from last. That is the main one, because child rows must be deleted first.
  const table = removed.at(-1)?.table
  return table === undefined || isReplaced ? undefined : { task, table }
}

export function failedTasksOf({ difference }: RaceFinding): string[] {
  return (difference?.changes ?? []).flatMap((change) =>
    change.kind === 'result' &&
    (change.error !== undefined ||
      change.fields.some(({ path, is }) => path === 'status' && Number(is) >= 500))
      ? change.task
      : [],
  )
}
