import { openPgBackend } from './postgres/pg-backend.ts'
import { checkRace, type Race, type RaceOptions, type ResolvedOptions, resolveRaceOptions } from './race.ts'
import type { Trial } from './remedy/propose.ts'
import { tryRemedies } from './remedy/try-remedies.ts'
import { type RaceReport, wantsRemedies, withRemedies } from './report/report.ts'
import { realNow } from './scheduler/real-time.ts'
import { Execution } from './search/execution.ts'
import { type Exploration, Explorer } from './search/explorer.ts'
import { afterEarlierSearches } from './search/one-search-at-a-time.ts'
import { ScheduleRunner } from './search/schedule-runner.ts'

/**
 * Searches the interleavings of the tasks for a race, and tries remedies if it finds one. The search
 * continues briefly after a finding, because a similar schedule may have a worse outcome.
 *
 * A search patches globals and the driver, so a process runs one search at a time.
 * @see Musuvathi and Qadeer, "Iterative context bounding for systematic testing of multithreaded programs"
 * (2007)
 * @example
 * ```ts
 * const report = await explore(race, { seed: 7 })
 * ```
 */
export async function explore(race: Race, overrides: RaceOptions = {}): Promise<RaceReport> {
  checkRace('explore', race, overrides)
  return exploreWithin(race, resolveRaceOptions('explore', { ...race.definition.options, ...overrides }))
}

/**
 * Like `explore`, but with a deadline for trying remedies: `remedySeconds`, counted from the start of this call. If
 * `options.seconds` runs out first, the trials stop then.
 */
export async function exploreWithin(
  race: Race,
  options: ResolvedOptions,
  remedySeconds?: number,
): Promise<RaceReport> {
  const began = realNow()
  const found = await exploreOnce(race, options)
  const { report } = found
  if (!wantsRemedies(report, options)) return report
  if (remedySeconds === undefined)
    return withRemedies(report, await tryRemedies(race, found, options, exploreOnce))
  const left = remedySeconds - (realNow() - began) / 1_000
  const seconds = Math.min(options.seconds, report.coverage.seconds + left)
  return withRemedies(report, await tryRemedies(race, found, { ...options, seconds }, exploreOnce))
}

export async function exploreOnce(race: Race, given: RaceOptions, trial?: Trial): Promise<Exploration> {
  const options = resolveRaceOptions('explore', given)
  return afterEarlierSearches(race.name, options.seconds * 1_000, async () => {
    const backend = await openPgBackend(race, options, trial)
    try {
      const runner = new ScheduleRunner(race, backend, new Execution(race, options, backend))
      return await new Explorer(race.name, Object.keys(race.definition.tasks), options, runner, race).run()
    } finally {
      await backend.end()
    }
  })
}
