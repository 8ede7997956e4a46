/**
 * Runs the two actions of a scenario one after the other, to check that they still behave as in the recording. This is
 * called a *rehearsal*. Without it, a search could pass only because both requests are rejected.
 *
 * A *setting* is a way to replay the actions, such as with a new login. See `preparer.ts`.
 */

import { errorText } from 'holdfast/internal'
import type { Race } from '../../race/race.ts'
import type { Run } from '../../race/scheduler/run-record.ts'
import { literalsOf, shapeOf } from '../../sql/format.ts'
import type { DatabaseState } from '../database-state.ts'
import { type Action, digest, type HuntScenario, type PairVerdict } from '../model.ts'
import { tablesMet } from '../plan/uses.ts'
import { writtenTables } from '../record/calls.ts'
import type { WriteLog } from '../record/write-log.ts'
import { type PairRun, type RunPair, withRuns } from './runs.ts'
import type { Search } from './search.ts'

const UNAUTHORIZED = 401
const NOT_FOUND = 404

export type Declined = Exclude<PairVerdict, { kind: 'searched' }> & {
  readonly isUnauthorized?: boolean
  readonly isUnstable?: boolean
  /** True if the first action failed by itself, before the second one ran. */
  readonly failsAlone?: boolean
  /**
   * True if the running application does not have this route, so that retrying with another login or clock is
   * pointless.
   */
  readonly lacksRoute?: boolean
}

export function unknown(reason: string): Declined {
  return { kind: 'unknown', reason }
}

interface Rehearsal {
  /** The serial orders AB and BA. The second is undefined if A and B are the same request. */
  readonly orders: readonly [PairRun, PairRun | undefined]
  /**
   * True if action B was rejected in the recording, but succeeds when it runs before A. That shows that A caused the
   * rejection, for example by booking the last seat.
   */
  readonly passesFirst: boolean
  /**
   * A message for each expected write that did not happen or was not committed. Unless this list is empty, the search
   * does not pass even if it finds no race.
   */
  readonly untested: readonly string[]
  /** The tables in which both actions accessed the same row. */
  readonly met: readonly string[]
}

/** A pair of actions that is ready to run. */
export interface PreparedRace extends Race {
  /** The rows from which each run starts. */
  readonly state: DatabaseState
  /** Returns the writes of both actions in the latest run. */
  writes(): readonly WriteLog[]
}

/**
 * Runs the actions in both serial orders, and checks that they behave as recorded.
 * @param twice runs the order AB a second time, and requires the same number of steps. A cache would change that
 *   number.
 */
export async function rehearse(
  race: PreparedRace,
  runPair: RunPair,
  { scenario, expected = [], contested = [] }: Search,
  twice: boolean,
): Promise<Rehearsal | Declined> {
  const [first, second] = scenario.actions
  const isSame = digest(first) === digest(second)
  const met = new Set<string>()
  const logs = new Map<PairRun, readonly WriteLog[]>()
  const runOrder = async (order: number[]): Promise<PairRun> => {
    const ran = await runPair(order)
    for (const table of tablesMet(ran.sent, { ...race.state, catalog: ran.catalog })) met.add(table)
    logs.set(ran, race.writes())
    return ran
  }
  const run = await runOrder([0, 1])
  const reason = deviationOf(first, run, 0)
  if (reason !== undefined) {
    const isUnknownPath = statusOf(first, run.results[0]) === NOT_FOUND && run.sent[0].length === 0
    return { ...unknown(reason), failsAlone: true, lacksRoute: isUnknownPath && first.login === undefined }
  }
  const sent = new Set(run.sent[0].map(({ text }) => shapeOf(text)))
  if (!expected.every((shape) => sent.has(shape)))
    return unknown('this copy did not send the recorded statements')
  if (twice && (await runOrder([0, 1])).steps.length !== run.steps.length)
    return unknown('two serial runs sent different statements')
  const omitted = ({ sent, catalog }: PairRun, task: 0 | 1): string[] => {
    const { name, writes } = scenario.actions[task]
    const written = writtenTables(sent[task], catalog)
    const missing = writes.filter((table) => contested[task]?.includes(table) && !written.includes(table))
    return missing.length === 0 ? [] : [unwrittenText(name, missing)]
  }
  const worksSecond =
    deviationOf(second, run, 1) === undefined &&
    omitted(run, 1).length === 0 &&
    uncommitted(second, logs.get(run)?.[1]).length === 0
  const reversed = isSame && worksSecond ? undefined : await runOrder([1, 0])
  const other = worksSecond ? run : (reversed as PairRun)
  const deviation = deviationOf(second, other, 1)
  // Action B worked with these same rows in the recording. If it fails now, the test data is not to blame, and the
  // cause must be state in the application's memory.
  if (deviation !== undefined && (isSame || contested[1] !== undefined)) return unknown(deviation)
  if (deviation !== undefined)
    return {
      kind: 'apart',
      reason: deviation,
      isUnauthorized: statusOf(second, other.results[1]) === UNAUTHORIZED,
    }
  const untested = [
    ...omitted(run, 0),
    ...omitted(other, 1),
    ...uncommitted(first, logs.get(run)?.[0]),
    ...uncommitted(second, logs.get(other)?.[1]),
  ]
  // Calls that share no row cannot race, so searching them would prove nothing. Skip this check when replaying a race
  // file (`contested` is then empty), because a fix may legitimately stop the calls from sharing a row.
  if (met.size + untested.length === 0 && contested.length > 0 && !isSame)
    return { kind: 'apart', reason: 'the calls used different rows' }
  const passesFirst = second.status >= 400 && statusOf(second, (reversed ?? run).results[1]) < 400
  return { orders: [run, isSame ? undefined : reversed], passesFirst, untested, met: [...met] }
}

/**
 * Returns a message if the replay did not commit a write that took effect in the recording. An uncommitted write leaves
 * the same rows in every schedule, so the search would pass without testing it.
 */
function uncommitted({ name, kept = [] }: Action, log: WriteLog | undefined): string[] {
  const tables = kept.filter((table) => log?.written.has(table) && !log.committed.has(table))
  return tables.length === 0
    ? []
    : [
        `${name} did not commit its write to ${tables.join(', ')}: if its test has replaced the code that commits, use --serve`,
      ]
}

/** Matches timestamps and generated ids, which change from one run to the next. */
const VARYING = /\d{10}|\d{4}-\d\d-\d\d/

/** Runs both serial orders, and lists their statuses, statements, values and row counts. */
export function observe(race: Race, { actions }: HuntScenario): Promise<string[]> {
  const isMirrored = actions[0].request !== undefined && digest(actions[0]) === digest(actions[1])
  return withRuns(race, async (runOrder) =>
    [await runOrder([0, 1]), ...(isMirrored ? [] : [await runOrder([1, 0])])].flatMap(({ results, sent }) => [
      ...actions.map((action, at) => String(statusOf(action, results[at]))),
      ...sent
        .flat()
        .flatMap(({ text, values, result, error }) => [
          `${shapeOf(text)} ${result?.rowCount} ${error !== undefined}`,
          ...[...values, ...literalsOf(text)].map((one) =>
            typeof one === 'object' || VARYING.test(String(one)) ? '' : String(one),
          ),
        ]),
    ]),
  )
}

/**
 * Checks that a replayed action behaves like its recording. Returns the difference, or undefined if it passes.
 *
 * The check is lenient, because a race file must still work after the user has fixed the code. The action may send
 * different SQL, and needs to write only half of the recorded tables.
 */
function deviationOf(action: Action, { results, sent, catalog }: PairRun, task: 0 | 1): string | undefined {
  const { name } = action
  const result = results[task]
  if (result !== undefined && 'error' in result)
    return `${name} failed when it was repeated: ${errorText(result.error)}`
  const cause =
    sent[task].findLast((step) => step.error !== undefined)?.error ??
    JSON.stringify((result?.value as { body?: unknown } | undefined)?.body || undefined)?.slice(0, 200)
  return deviationFrom(action, statusOf(action, result), writtenTables(sent[task], catalog), cause)
}

export function deviationFrom(
  { name, writes, status: recorded }: Action,
  status: number,
  written: readonly string[],
  cause?: string,
): string | undefined {
  if (status !== recorded && Math.max(status, recorded) >= 300)
    return `${name} returned status ${status} when it was repeated, instead of ${recorded}${cause ? ` (${cause})` : ''}`
  const missing = writes.filter((table) => !written.includes(table))
  return missing.length > writes.length / 2 ? unwrittenText(name, missing) : undefined
}

function unwrittenText(name: string, tables: readonly string[]): string {
  return `${name} did not write ${tables.join(', ')} when it was repeated`
}

function statusOf({ request }: Action, result: Run['results'][number] | undefined): number {
  if (result === undefined || 'error' in result) return 500
  return request === undefined ? 200 : (result.value as { status: number }).status
}
