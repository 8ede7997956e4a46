/**
 * Gives each finding a stable id, which names its race file, its code-scanning alert, and its line in `accepted.json`.
 *
 * In a typical race, one call makes a *stale read*: the other call (the *rival*) changes the row before the first call
 * writes. A finding's *rank* is its kind of harm, such as a lost update. A *note* is a finding that does not fail the
 * build.
 *
 * The id is derived from the rank, the data that ends up wrong, and the functions that act on the stale read. It does
 * not depend on which pair of calls exposed the race, or on line numbers, values, other statements or the rival's code,
 * so it survives unrelated changes.
 *
 * If the functions have no distinctive names, the route is used instead. That can give one race two ids, but the
 * opposite would be worse: if two races shared an id, accepting one would hide the other.
 *
 * If a request fails only because its rival has deleted a row, the id is derived from that delete. One delete can break
 * every route that reads the row twice, so all these failures become a single note.
 *
 * @see SARIF 2.1.0, appendix B, "Use of fingerprints by result management systems"
 */
import { relative } from 'node:path'
import type { RaceFinding, ReportedStep } from '../../../race/index.ts'
import { harmOf, type OutcomeChange } from '../../../race/oracle/difference.ts'
import { byHarm } from '../../../race/oracle/harm.ts'
import { textOf } from '../../../race/report/source-location.ts'
import type { Frame } from '../../../race/scheduler/task.ts'
import { accessesOf, isBookkeeping, isWrite } from '../../../sql/accesses.ts'
import { EMPTY_CATALOG } from '../../../sql/catalog.ts'
import { digest, type HuntScenario } from '../../model.ts'
import { type Use, usesOf } from '../../plan/uses.ts'
import { byRank, type Calls, failedTasksOf, type Ranked, ranked, removalOf } from './rank.ts'

interface Origin {
  readonly calls: Calls
  readonly root: string
  readonly shared: readonly string[]
}

/** The facts by which the report groups findings that need the same fix. See `entries.ts`. */
export interface Cause {
  /** A hash of the racing functions. It is equal for all races of the same code. */
  readonly code: string
  /** The routes that run the racing code. */
  readonly routes: readonly string[]
  /** What a fix has to protect: the table of a read-modify-write, or the columns that are checked before an insert. */
  readonly targets: readonly string[]
  /** The number of tables and columns that end up wrong. */
  readonly extent: number
  /** Set if the rows are right, and a request ends in a server error because it does not handle this database error. */
  readonly unhandledError?: UnhandledError | undefined
}

type UnhandledError = 'duplicate key' | 'serialization failure'

export interface Identified extends Ranked {
  readonly id: string
  readonly cause: Cause
  /** The original finding from the search, before harmless differences in timestamps were removed. */
  readonly explored: RaceFinding
}

export function originOf({ shared = [] }: HuntScenario, calls: Calls, root: string): Origin {
  return { calls, root, shared }
}

/** Returns the distinct races among the findings of one search, the most harmful first. */
export function identify(findings: readonly RaceFinding[], origin: Origin): Identified[] {
  const all = findings
    .map((explored) => ({ ...ranked(explored, origin.calls), explored }))
    .sort((a, b) => byRank(a.rank, b.rank))
    .map((one) => {
      const { finding, rank } = one
      const { label, code, route } = culpritOf(finding, origin)
      // If two different routes race, build the id from table names without columns. Which column is overwritten
      // depends on the route that the hunt picked as the second one, and that choice can change with the tests.
      const wrong = wrongDataOf(finding, origin.calls[0]?.name === origin.calls[1]?.name)
      const cause = {
        code: digest(code),
        routes: [route],
        targets: targetsOf(finding),
        extent: wrong.length,
        unhandledError: unhandledErrorOf(one),
      }
      const identified = { ...one, id: idOf(label, [rank, wrong, code]), cause }
      const staleRead = digest([code, racingSteps(finding)[0]?.reads])
      return {
        identified: rank === 'error beside a delete' ? asRemoval(identified, origin) : identified,
        wrong,
        staleRead,
      }
    })
  // One stale read often causes several findings, in different interleavings. Drop a finding if another one for the
  // same read is more harmful, or already includes its damage.
  const isCovered = (one: (typeof all)[number], at: number) =>
    all
      .slice(0, at)
      .some(
        ({ staleRead, identified, wrong }) =>
          staleRead === one.staleRead &&
          (byHarm(identified.finding.harm, one.identified.finding.harm) < 0 ||
            one.wrong.every((place) => wrong.includes(place))),
      )
  return all.filter((one, at) => !isCovered(one, at)).map(({ identified }) => identified)
}

/** Returns an id such as `post-withdraw-3f9a1c07`. */
export function idOf(label: string, facts: unknown): string {
  const words = label.toLowerCase().match(/[a-z0-9]+/g) ?? ['race']
  return `${words.join('-').slice(0, 80)}-${digest([label, facts]).slice(0, 8)}`
}

/** Returns the index of the interrupted call (0 for A, 1 for B), and how its racing statements access the tables. */
export function racingUsesOf(finding: RaceFinding): { readonly task: number; readonly uses: readonly Use[] } {
  const steps = racingSteps(finding)
  const task = steps.at(-1)?.task ?? 'A'
  const statements = steps.filter((step) => step.task === task)
  return { task: 'AB'.indexOf(task), uses: usesOf({ statements, state: undefined }) }
}

const ERRORS_BY_SQLSTATE: Readonly<Record<string, UnhandledError>> = {
  23505: 'duplicate key',
  40001: 'serialization failure',
}

function unhandledErrorOf({ rank, finding }: Ranked): UnhandledError | undefined {
  if (rank !== 'wrong status' || finding.deadlock !== undefined) return undefined
  const failed = failedTasksOf(finding)
  return finding.steps
    .filter(({ task }) => failed.includes(task))
    .flatMap(({ error = '' }) => ERRORS_BY_SQLSTATE[error.slice(0, 5)] ?? [])
    .at(-1)
}

/**
 * Derives the finding's id from the other call's delete, so that all routes that this delete breaks are reported
 * together.
 */
function asRemoval(one: Identified, { calls }: Origin): Identified {
  const { task = '', table = '' } = removalOf(one.finding, calls) ?? {}
  const route = calls['AB'.indexOf(task)]?.name as string
  const id = idOf(route, ['removes', table])
  return { ...one, id, cause: { code: id, routes: [route], targets: [id], extent: 1 } }
}

/**
 * Returns what a fix has to protect. For a read that is followed by an update, that is the table, because one row lock
 * protects all columns. For a check before an insert, it is the checked columns, because each check needs its own
 * unique key.
 */
function targetsOf(finding: RaceFinding): string[] {
  if (finding.deadlock !== undefined) return ['deadlock']
  const [read] = lastCheckOf(finding)
  const checked =
    finding.anomaly === 'check-then-insert' ? checkedKeysOf(finding) : (read?.reads[0] ?? finding.anomaly)
  return sorted([checked, ...wrongColumnsOf(finding).map(({ table }) => table)])
}

function racingSteps({ steps, responsible }: RaceFinding): ReportedStep[] {
  return responsible.flatMap((number) => steps.filter((step) => step.number === number))
}

/**
 * Lists the tables and columns that end up wrong, as input for the finding's id. If no column is wrong, as with a
 * duplicate row, the columns in the WHERE clause of the stale read are listed instead.
 *
 * Side effects vary from test to test, and must not change the id. So if the racing write inserts an extra order, for
 * example, an extra row in an audit table is ignored.
 */
function wrongDataOf(finding: RaceFinding, namesColumns: boolean): string[] {
  const { difference, deadlock, anomaly } = finding
  const steps = racingSteps(finding)
  if (difference === undefined) return [anomaly]
  if (deadlock !== undefined) return sorted([anomaly, ...steps.flatMap(({ writes }) => writes)])
  const columns = wrongColumnsOf(finding).map(({ table, column }) =>
    namesColumns ? `${table}.${column}` : table,
  )
  const all = wrongRowsOf(finding).map(({ table }) => table)
  const raced = all.filter((table) => steps.at(-1)?.writes.includes(table))
  const tables = raced.length > 0 ? raced : all
  if (columns.length > 0) return sorted([...columns, ...tables])
  return sorted([
    ...tables,
    checkedKeysOf(finding),
    ...(failedTasksOf(finding).length > 0 ? ['failure'] : []),
  ])
}

function wrongRowsOf({ difference }: RaceFinding): Exclude<OutcomeChange, { kind: 'result' }>[] {
  return (difference?.changes ?? []).flatMap((change) =>
    change.kind === 'result' || harmOf(change) !== 'rows'
      ? []
      : { ...change, table: change.table.replace(/^.*\./, '') },
  )
}

function wrongColumnsOf(finding: RaceFinding): { table: string; column: string }[] {
  const updated = finding.steps.flatMap((step) =>
    step.writes.length === 0 || onlyAddsOrRemoves(step) ? [] : step.writes,
  )
  return wrongRowsOf(finding).flatMap((change) =>
    change.kind === 'row' && updated.includes(change.table)
      ? change.columns
          .filter((one) => !isBookkeeping(one.column) && harmOf({ ...change, columns: [one] }) === 'rows')
          .map(({ column }) => ({ table: change.table, column }))
      : [],
  )
}

function checkedKeysOf(finding: RaceFinding): string {
  const [read] = lastCheckOf(finding).flatMap((step) => accessesOf(step, EMPTY_CATALOG))
  return `${read?.table}(${sorted(read?.keys.keys() ?? [])})`
}

/**
 * Returns the call's last read of the racing table before its write. If a call reads that table several times, the
 * search may blame any of those reads. Choosing the last one keeps the id the same in every hunt.
 */
function lastCheckOf(finding: RaceFinding): ReportedStep[] {
  const racing = racingSteps(finding)
  const blamed = racing[0]
  const write = racing.at(-1)
  if (blamed === undefined || write === undefined) return []
  const last = finding.steps.findLast(
    ({ task, number, reads }) =>
      task === blamed.task && number < write.number && reads.length > 0 && reads[0] === blamed.reads[0],
  )
  return [last ?? blamed]
}

function onlyAddsOrRemoves(step: ReportedStep): boolean {
  const kinds = accessesOf(step, EMPTY_CATALOG)
    .filter(isWrite)
    .map(({ kind }) => kind)
  return kinds.length > 0 && kinds.every((kind) => kind === 'insert' || kind === 'delete')
}

/**
 * Identifies the racing code by a chain of functions, from the one that writes up to the one that also made the read.
 * For example, if `withdraw` calls `find` and then `save`, the chain is `save`, `withdraw`. `save` alone would be
 * ambiguous, because unrelated code calls it too.
 */
function culpritOf(
  finding: RaceFinding,
  { calls, root, shared }: Origin,
): { label: string; code: unknown; route: string } {
  const names = calls.map(({ name }) => name)
  const steps = racingSteps(finding)
  const write = steps.at(-1)
  const isMutual = write === undefined || finding.deadlock !== undefined
  const route = isMutual ? sorted(names).join(' ') : (names['AB'.indexOf(write.task)] as string)
  // If many routes send all of the racing statements, they probably come from a middleware. Without call stacks, its
  // name is unknown, so label it by its write, such as `update session`.
  const { uses } = racingUsesOf(finding)
  const last = uses.at(-1)
  if (!isMutual && last !== undefined && uses.every(({ statement }) => shared.includes(statement)))
    return { label: `${last.kind} ${last.table}`, code: 'shared', route }
  const read = [...lastCheckOf(finding), ...steps].find(({ task }) => task === write?.task)
  const chain = isMutual ? [] : chainOf(read as ReportedStep, write)
  const functions = chain.map((frame, at) => functionOf(frame, at === chain.length - 1))
  const label = functions.at(-1)
  return label === undefined || functions.includes(undefined)
    ? { label: route, code: route, route }
    : { label, code: sorted(chain.map(({ file }, at) => `${relative(root, file)} ${functions[at]}`)), route }
}

/** Matches an ORM call that both reads and writes, such as `get_or_create` or `find_or_create_by`. */
const READS_AND_WRITES = /or_?create/i

function chainOf(read: ReportedStep, write: ReportedStep): Frame[] {
  const [before = [], after = []] = [read, write].map(({ stack }) => stack?.filter(({ isOwn }) => isOwn))
  // If the read and the write have the same call stack, a single ORM call sent both, such as Django's `tags.set(…)`.
  const isOneCall = write.stack?.[0]?.isOwn === true && digest(before) === digest(after)
  const common = after.findIndex((frame, at) => {
    const lines = before.flatMap(({ file, name, line }) =>
      file === frame.file && name === frame.name ? line : [],
    )
    if (!lines.includes(frame.line)) return lines.length > 0
    return at === 0 && (isOneCall || READS_AND_WRITES.test(enclosingLines(frame)[0] ?? ''))
  })
  return after.slice(0, common + 1)
}

/** Matches generic names such as `handler` or `<lambda>`, which do not identify a function within its file. */
const ANONYMOUS = /^(|handler?|resolve|execute|eval|fn)$|<(anonymous|lambda|module|main|top|class|computed)/
const ADDS_MIDDLEWARE = /^[\w.]*\.(use|addHook)\(|createMiddleware/

/**
 * Returns the name of the frame's function, or undefined if it has no distinctive name.
 * @param isHandler true for the function that makes both the read and the write
 */
function functionOf(frame: Frame, isHandler: boolean): string | undefined {
  const lines = enclosingLines(frame)
  // Under Jest, an anonymous function that calls `user.save()` appears in the stack as `save`. Ignore such a name.
  const isMisnamed = isHandler && lines[0]?.includes(`.${frame.name}(`)
  if (!ANONYMOUS.test(frame.name ?? '') && !isMisnamed) return frame.name
  return lines.some((line) => ADDS_MIDDLEWARE.test(line)) ? 'middleware' : undefined
}

/** Returns the line of a frame, and the lines that open the blocks around it, as their indentation shows. */
function enclosingLines({ file, line }: Frame): string[] {
  const found: string[] = []
  let depth = Number.POSITIVE_INFINITY
  for (const text of (textOf(file) ?? '').split('\n').slice(0, line).reverse()) {
    const indentation = text.search(/\S/)
    if (indentation < 0 || indentation >= depth) continue
    depth = indentation
    found.push(text.trim())
  }
  return found
}

function sorted(texts: Iterable<string>): string[] {
  return [...new Set(texts)].sort()
}
