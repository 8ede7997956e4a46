/**
 * Checks whether a crash can leave a request half done. See devtools/docs/design/hunt-half-done.md.
 *
 * No process is killed. A crash would leave the rows of the last commit, so the rows are saved at each commit. For each
 * commit, the check restores those rows and sends the request again, as a client's retry would. If writes stay missing,
 * it sends the *later requests*, which followed in the recording, to see whether any of them breaks.
 */
import { statusClassOf } from '../../race/oracle/harm.ts'
import type { ReportedStep } from '../../race/report/report.ts'
import { reportedStep } from '../../race/report/reported-step.ts'
import { StepLocations } from '../../race/report/source-location.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { type DatabaseState, minus } from '../database-state.ts'
import type { Action, CrashScenario } from '../model.ts'
import { writtenTables } from '../record/calls.ts'
import { asRecorded, type Change, Effects } from './crash-effects.ts'
import type { Commit, Replayer } from './crash-replayer.ts'
import { deviationFrom } from './rehearse.ts'

export interface HalfDone {
  /** The kinds of write that were committed before the crash, such as `insert into account`. */
  readonly left: readonly string[]
  readonly missing: readonly string[]
  /**
   * The HTTP status of the client's retry. Undefined if the crash came after the response, so that there is no retry.
   */
  readonly retry: number | undefined
  /** A later request that no longer works after the crash. Its `index` is its position among the scenario's actions. */
  readonly affected: Affected | undefined
  readonly cause: 'no transaction' | 'escaped write' | 'early key'
  /** The last write before the crash, and the first write that stays missing. */
  readonly writes: readonly ReportedStep[]
}

interface Affected {
  readonly index: number
  readonly name: string
  readonly got: string
  readonly expected: string
}

export type CrashVerdict =
  | { readonly kind: 'unknown'; readonly reason: string }
  | {
      readonly kind: 'checked'
      readonly halfDone?: HalfDone
      /** True if a crash can leave some writes of the request missing, even if no later request is affected. */
      readonly leavesRowsOut: boolean
      /** False if the last follow-up request failed even without a crash, so that it could not reveal any damage. */
      readonly reachesLast?: boolean
      readonly needsLogin?: boolean
      /** True if `sliceSeconds` has expired, so that some commits were not checked. */
      readonly isUnfinished?: boolean
    }

export interface CrashCheckOptions {
  /**
   * Also finds the source lines of the writes, and waits to see whether background work repairs the rows. Both are
   * slow.
   */
  readonly isThorough?: boolean
  /** A time budget. Once it is used up, the remaining commits are not checked. By default, there is no limit. */
  readonly sliceSeconds?: number
}

/**
 * Matches the headers of a webhook or an idempotent request. Its sender expects a retry to complete the work, so
 * missing writes are reported even if no later request fails.
 */
const KEY_HEADER = /signature|hmac|idempotency/
/**
 * A request id may serve as an idempotency key. But a proxy may add one to every request, so it counts only if the
 * request stores its value.
 */
const REQUEST_ID = /request-id/
/**
 * To learn which values are generated ids, the request runs once more with every sequence advanced by this much. The
 * ids then differ between the two runs, so later comparisons know to ignore them.
 */
const SEQUENCE_SHIFT = 1_000n

export async function checkCrash(
  scenario: CrashScenario,
  replayer: Replayer,
  { isThorough = false, sliceSeconds = Infinity }: CrashCheckOptions,
): Promise<CrashVerdict> {
  const endMs = performance.now() + sliceSeconds * 1_000
  const isLate = (commit: number) => commit > 0 && performance.now() > endMs
  const { actions, state, after, sessions, atMs } = scenario
  const [action] = actions
  await replayer.load(state)
  const before = await replayer.read()
  const { response, commits, written, answeredAt } = await replayer.watch(action, isThorough)
  const reason = deviationFrom(action, response.status, written)
  if (reason !== undefined) return { kind: 'unknown', reason }
  if (commits.length < 2) return { kind: 'checked', leavesRowsOut: false }

  const sendFrom = async (rows?: DatabaseState) => {
    if (rows !== undefined) await replayer.load(rows)
    return { status: (await replayer.send(action)).status, rows: await replayer.read() }
  }
  const whole = (commits.at(-1) as Commit).rows
  const effects = new Effects(before, sessions, atMs)
  const second = await sendFrom()
  const unexplained = effects.learn(whole, (await sendFrom(withShiftedSequences(before))).rows)
  if (unexplained !== undefined)
    return { kind: 'unknown', reason: `two runs of ${action.name} differ: ${unexplained}` }
  const once = effects.of(whole)
  const twice = effects.of(second.rows)
  /**
   * Returns the changes that a crash has lost: those that a complete request makes, but that `end` lacks. Returns none
   * if a retried request took effect twice or not at all, because that can also happen to a fully atomic request.
   */
  const missingIn = (end: Change[], isRetried: boolean): Change[] =>
    isRetried && (end.length === 0 || (end.length === twice.length && minus(end, twice).length === 0))
      ? []
      : minus(once, end)

  const isKeyed = hasKey(action, once)
  const continued = asRecorded({ before, whole, recorded: after ?? whole }, sessions)
  let control: string[] | undefined
  let leavesRowsOut = false
  for (const [at, commit] of commits.slice(0, -1).entries()) {
    if (isLate(at)) return { kind: 'checked', leavesRowsOut, isUnfinished: true }
    const retry = at + 1 < answeredAt ? await sendFrom(commit.rows) : undefined
    const { rows } = retry ?? commit
    const left = effects.of(commit.rows)
    const end = effects.of(rows)
    const missing = missingIn(end, retry !== undefined)
    if (missing.length === 0) continue
    leavesRowsOut = true
    // To look for damage, replay the requests that followed in the test. Skip that if the retry has made any of the
    // request's writes. A second insert, for example, shifts the generated ids, which alone would break those requests.
    const isStuck = !minus(end, left).some((one) => once.some(({ kind }) => kind === one.kind))
    if (isStuck) control ??= await laterResults(actions, replayer, continued(whole))
    const affected =
      isStuck && control !== undefined
        ? affectedBy(actions, control, await laterResults(actions, replayer, continued(rows), control))
        : undefined
    if (affected === undefined && !isKeyed) continue
    const settled = isThorough ? await replayer.afterBackgroundWork(rows) : undefined
    if (settled !== undefined && minus(missing, effects.of(settled)).length === 0) continue
    const halfDone: HalfDone = {
      left: kindsOf(left),
      missing: kindsOf(missing),
      retry: retry?.status,
      affected,
      ...causeOf(commits, at, missing, isKeyed),
    }
    return { kind: 'checked', leavesRowsOut, halfDone }
  }
  return { kind: 'checked', leavesRowsOut, reachesLast: reachesLast(control) }
}

/**
 * False if the last follow-up request failed even without a crash.
 *
 * @param control the results of the follow-up requests without a crash, if they were sent
 */
function reachesLast(control: readonly string[] = []): boolean {
  return control.at(-1) !== FAILED
}

/**
 * Explains why the request is not atomic, for example because it uses no transaction. Also returns two writes for the
 * report: the last one before the crash, and the first one that was lost.
 * @param at the index of the last commit before the crash
 */
function causeOf(
  commits: readonly Commit[],
  at: number,
  missing: readonly Change[],
  isKeyed: boolean,
): Pick<HalfDone, 'cause' | 'writes'> {
  const tables = missing.map(({ table }) => table.replace(/^.*\./, ''))
  const later = commits.slice(at + 1).flatMap(({ writes }) => writes)
  const { catalog = EMPTY_CATALOG } = (commits[at] as Commit).rows
  const lost =
    later.find(({ step }) => writtenTables([step], catalog).some((table) => tables.includes(table))) ??
    later[0]
  const escapes = lost?.commitsBeforeBegin !== undefined && lost.commitsBeforeBegin <= at
  const steps = [commits[at]?.writes.at(-1), lost].flatMap((one) => one?.step ?? [])
  const locations = new StepLocations()
  locations.learn(steps)
  return {
    cause: escapes ? 'escaped write' : isKeyed ? 'early key' : 'no transaction',
    writes: steps.map((step, number) => reportedStep(step, locations.of(steps)[number], catalog)),
  }
}

/** The result of a later request that fails even without a crash. Such a request is not compared. */
const FAILED = ''

/**
 * Restores `rows`, sends the follow-up requests, and returns their results. If `control` has the results without a
 * crash, stops at the first result that differs.
 */
async function laterResults(
  [, ...later]: CrashScenario['actions'],
  replayer: Replayer,
  rows: DatabaseState,
  control?: readonly string[],
): Promise<string[]> {
  const results: string[] = []
  if (later.length > 0) await replayer.load(rows)
  for (const [at, action] of later.entries()) {
    const response = await replayer.send(action)
    const { status } = response
    const kind = statusClassOf(response)
    const result = status >= 400 || kind === 'success' ? String(status) : `${status} (${kind})`
    if (control === undefined) results.push(status === action.status && status < 400 ? result : FAILED)
    else results.push(control[at] === FAILED ? FAILED : result)
    if (control !== undefined && results[at] !== control[at]) break
  }
  return results
}

function affectedBy(actions: readonly Action[], control: string[], results: string[]): Affected | undefined {
  const index = results.length
  const [got = FAILED, expected = FAILED] = [results[index - 1], control[index - 1]]
  return got === expected ? undefined : { index, name: actions[index]?.name ?? '', got, expected }
}

function hasKey({ request }: Action, effect: readonly Change[]): boolean {
  const isStored = (value: string): boolean => effect.some(({ values }) => values.includes(`"${value}"`))
  return Object.entries(request?.headers ?? {}).some(
    ([name, value]) => KEY_HEADER.test(name) || (REQUEST_ID.test(name) && isStored(value)),
  )
}

function kindsOf(changes: readonly Change[]): string[] {
  return [...new Set(changes.map(({ kind }) => kind))]
}

function withShiftedSequences(state: DatabaseState): DatabaseState {
  const shifted = Object.entries(state.sequences).map(([name, [value, isCalled]]) => [
    name,
    [String(BigInt(value) + SEQUENCE_SHIFT), isCalled],
  ])
  return { ...state, sequences: Object.fromEntries(shifted) }
}
