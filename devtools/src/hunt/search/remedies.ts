/**
 * Tries out *remedies*, possible fixes such as a row lock, for a race of two actions.
 *
 * A *trial* repeats the search while the proxy changes the application's SQL as the remedy would. It usually runs only
 * the *splits*: the schedules in which one action is interrupted once, while the other action runs from start to
 * finish.
 */

import { exploreOnce } from '../../race/explore.ts'
import type { ResolvedOptions } from '../../race/race.ts'
import { type Proposal, propose } from '../../race/remedy/propose.ts'
import { tryRemedies } from '../../race/remedy/try-remedies.ts'
import type { RemedyResult } from '../../race/report/remedy-result.ts'
import { type RaceReport, wantsRemedies, withRemedies } from '../../race/report/report.ts'
import { realNow } from '../../race/scheduler/real-time.ts'
import type { StepStatement } from '../../race/scheduler/task.ts'
import type { Exploration } from '../../race/search/explorer.ts'
import type { DatabaseState } from '../database-state.ts'
import { digest, type HuntScenario, type RemedySearch } from '../model.ts'
import type { PreparedRace } from './rehearse.ts'
import { STALL_MS } from './runs.ts'
import { splitSchedulesOf } from './screen.ts'

/** The number of schedules that usually suffices to find a race which needs more than one interruption. */
export const LIKELY_SCHEDULES = 40

export interface Explored {
  readonly found: Exploration
  readonly options: ResolvedOptions
  /** The report, with the most harmful finding first. */
  readonly report: RaceReport
  /** False if there is no finding, or only harmless ones that do not fail the build. */
  readonly hasRace: boolean
}

/** Tries remedies until one removes the race. Returns the results of the trials. */
export async function firstRemedy(
  race: PreparedRace,
  scenario: HuntScenario,
  found: Exploration,
  { finding, seconds }: RemedySearch,
): Promise<RemedyResult[]> {
  const { tasks, coverage } = found.report
  const endMs = realNow() + seconds * 1_000
  const schedules = finding.preemptions > 1 ? Math.max(LIKELY_SCHEDULES, 2 * finding.run) : undefined
  const results: RemedyResult[] = []
  for (const proposal of proposalsFor(finding, tasks, found.catalog)) {
    const limits = {
      schedules: 1_000_000,
      seconds: coverage.seconds + (endMs - realNow()) / 1_000,
      stallTimeoutMs: STALL_MS,
    }
    const tried = await tryRemedies(
      {
        ...race,
        // The search has already checked that no state carries over between runs, so do not check that again.
        isSteady: true,
        stopsEarly: true,
        guesses: splitsOn(scenario, race.state),
        onlyGuesses: schedules === undefined,
      },
      // A fix must normally survive as many interleavings as it took to find the race. Here it is enough to try each
      // point at which one call can interrupt the other, even if those are fewer. `run: 0` turns that minimum off.
      { ...found, report: { ...found.report, finding: schedules ? finding : { ...finding, run: 0 } } },
      limits,
      (treated, options, trial) =>
        exploreOnce(treated, { ...options, ...(schedules && { schedules }) }, trial),
      [proposal],
    )
    results.push(...tried)
    if (tried.some(({ result }) => result === 'removes')) break
  }
  return results
}

/** Tries every possible fix if the options ask for that, and returns the report with the results. */
export async function withAllRemedies(
  race: PreparedRace,
  scenario: HuntScenario,
  { found, options, report, hasRace }: Explored,
): Promise<RaceReport> {
  const { finding, tasks } = report
  if (!wantsRemedies(report, options) || !hasRace) return report
  const proposals = finding && proposalsFor(finding, tasks, found.catalog)
  const treated = { ...race, guesses: splitsOn(scenario, race.state) }
  return withRemedies(report, await tryRemedies(treated, found, options, exploreOnce, proposals))
}

/**
 * Returns a function that computes where to interrupt the actions, from serial runs with the fix applied. The original
 * search's schedules cannot be reused, because a fix changes the statements.
 */
function splitsOn(
  { actions: [a, b] }: HuntScenario,
  state: DatabaseState,
): NonNullable<PreparedRace['guesses']> {
  const byTask = (steps: readonly StepStatement[] = []) =>
    [steps.filter(({ task }) => task === 'A'), steps.filter(({ task }) => task === 'B')] as const
  return ([forward, reversed]) =>
    splitSchedulesOf([byTask(forward), byTask(reversed)], digest(a) === digest(b) ? [0] : [0, 1], state)
}

/**
 * Returns the fixes to try. Optimistic locking (`version check`) is reported as not tried, because it adds a column to
 * query results, and the proxy cannot hide that column from the application.
 */
function proposalsFor(...given: Parameters<typeof propose>): Proposal[] {
  return propose(...given).map((proposal) =>
    proposal.remedy === 'version check' && 'trials' in proposal
      ? { remedy: proposal.remedy, reason: 'the proxy does not change rows' }
      : proposal,
  )
}
