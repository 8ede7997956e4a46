/**
 * Tries out *remedies*, possible fixes such as a row lock, for a race of two actions.
 *
 * A *trial* repeats the search while the proxy changes the application's SQL as the remedy would. It usually runs only
 * the *splits*: the schedules in which one action is interrupted once, and the whole other action runs in the gap.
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
  /** False if there is no finding, or only harmless ones that fail no build. */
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
        // The search has already checked that no state outlives a run, so the trial skips that check.
        isSteady: true,
        stopsEarly: true,
        guesses: splitsOn(scenario, race.state),
        onlyGuesses: schedules === undefined,
      },
      // A trial normally counts only if it runs as many schedules as the search needed for the finding. `run: 0` lifts
      // that rule, because running all splits is enough here, however few they are.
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

/** Returns the report with the trials of all remedies, if the options ask for them. */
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
 * Returns a function that finds the splits in a trial's own serial runs. The splits of the search would not fit,
 * because a remedy changes the statements.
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
 * Returns the remedies to try. A version check is listed as not tried, because its trial would have to remove an added
 * column from the rows that the application receives, and the proxy cannot do that.
 */
function proposalsFor(...given: Parameters<typeof propose>): Proposal[] {
  return propose(...given).map((proposal) =>
    proposal.remedy === 'version check' && 'trials' in proposal
      ? { remedy: proposal.remedy, reason: 'the proxy does not change rows' }
      : proposal,
  )
}
