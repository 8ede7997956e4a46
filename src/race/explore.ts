import { Explorer } from './explorer.ts'
import { afterEarlierSearches } from './one-search-at-a-time.ts'
import { openRaceBackend } from './open-backend.ts'
import { checkRace, type Race, type RaceOptions, type ResolvedOptions, resolveRaceOptions } from './race.ts'
import { applyPgTrial, dropPgIndex, withIndex } from './remedy/apply-trial.ts'
import { propose, type Trial } from './remedy/propose.ts'
import type { RemedyResult } from './remedy/remedy.ts'
import { type Exploration, tryRemedies } from './remedy/try-remedies.ts'
import { type RaceReport, wantsRemedies, withRemedies } from './report.ts'
import { ScheduleRunner } from './schedule-runner.ts'
import { sqliteOf } from './sqlite/handle.ts'
import { proposeSqlite } from './sqlite/propose-sqlite.ts'
import { realNow } from './virtual-globals.ts'
import type { SerialOutcome } from './work-unit.ts'
import { exploreWithWorkers } from './workers/explore-with-workers.ts'

/**
 * Searches the interleavings of the tasks for a race, and tries remedies if it finds one. The search
 * continues briefly after a finding, because a similar schedule may have a worse outcome.
 *
 * Without `workers`, a search patches globals and the driver, so a process runs one search at a time.
 */
export async function explore(race: Race, overrides: RaceOptions = {}): Promise<RaceReport> {
  checkRace('explore', race, overrides)
  return exploreWithin(race, resolveRaceOptions({ ...race.definition.options, ...overrides }))
}

/**
 * Like `explore`, but stops trying remedies `remedySeconds` after this call. `options.seconds` still applies
 * if it is shorter.
 */
export async function exploreWithin(
  race: Race,
  options: ResolvedOptions,
  remedySeconds?: number,
): Promise<RaceReport> {
  const began = realNow()
  if (options.workers !== undefined) return exploreWithWorkers(race, options, options.workers)
  const { report, serial } = await exploreOnce(race, options)
  if (!wantsRemedies(report, options)) return report
  if (remedySeconds === undefined)
    return withRemedies(report, await remediesOf(race, report, serial, options))
  const left = remedySeconds - (realNow() - began) / 1_000
  const seconds = Math.min(options.seconds, report.coverage.seconds + left)
  return withRemedies(report, await remediesOf(race, report, serial, { ...options, seconds }))
}

/** Tries the remedies for a finding in this process and returns their results. */
export async function remediesOf(
  race: Race,
  report: RaceReport,
  serial: readonly SerialOutcome[],
  options: ResolvedOptions,
): Promise<RemedyResult[]> {
  return sqliteOf(race) === undefined
    ? tryRemedies(
        { race, propose, applyTrial: applyPgTrial, clean: dropPgIndex },
        report,
        serial,
        options,
        exploreOnce,
      )
    : tryRemedies(
        { race, propose: proposeSqlite, applyTrial: withIndex },
        report,
        serial,
        options,
        exploreOnce,
      )
}

export async function exploreOnce(race: Race, given: RaceOptions, trial?: Trial): Promise<Exploration> {
  const options = resolveRaceOptions(given)
  return afterEarlierSearches(race.name, options.seconds * 1_000, async () => {
    const backend = await openRaceBackend(race, options, trial)
    try {
      const runner = new ScheduleRunner(race, options, backend)
      return await new Explorer(
        race.name,
        Object.keys(race.definition.tasks),
        options,
        runner,
        race.windows,
      ).run()
    } finally {
      await backend.end()
    }
  })
}
