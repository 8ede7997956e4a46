import { HoldfastError } from '../core/index.ts'
import { exploreWithin } from './explore.ts'
import { checkRace, type Race, type RaceOptions, resolveRaceOptions } from './race.ts'
import { renderReport } from './render.ts'
import type { RaceReport } from './report.ts'

/** The default time limit of a test in Vitest and Jest. */
const TEST_MS = 5_000
/** The part of it after which the report has to be there, since the machine may be busy. */
const SHARE = 0.75

/** The time limit of the test that runs. Vitest tells it; other runners have the usual one, or none. */
function testMs(): number {
  const { __vitest_worker__: vitest } = globalThis as {
    __vitest_worker__?: { current?: { timeout?: number }; config?: { testTimeout?: number } }
  }
  const limit = vitest?.current?.timeout ?? vitest?.config?.testTimeout
  return typeof limit === 'number' && limit > 0 ? limit : TEST_MS
}

/**
 * Explores within the time limit of a test: a runner that gives up would report neither the race nor its schedule. Remedies
 * are tried in the time that is left.
 */
async function exploreInTest(race: Race, given: RaceOptions): Promise<RaceReport> {
  checkRace('explore', race, given)
  const limit = (testMs() * SHARE) / 1_000
  const options = resolveRaceOptions({ seconds: limit, ...race.definition.options, ...given })
  const report = await exploreWithin(race, options, limit)
  if (report.finding === undefined && !report.ok)
    throw new HoldfastError('RACE_UNTESTED', { text: renderReport(report), report })
  return report
}

/**
 * Explores the race and rejects if one was found, for a test of any runner. The search ends within the time limit of the
 * test, unless `seconds` says otherwise. Returns the report, whose `coverage` says how much was tested.
 * @throws RACE_FOUND; RACE_UNTESTED if a task always fails or was not under control; what `explore` throws
 */
export async function assertSerializable(race: Race, options: RaceOptions = {}): Promise<RaceReport> {
  const report = await exploreInTest(race, options)
  if (!report.ok) throw new HoldfastError('RACE_FOUND', { text: renderReport(report), report })
  return report
}

/**
 * For `expect.extend` of Vitest and Jest: `await expect(race(…)).toBeSerializable({ seed })`, and with `.not` that a race is
 * still found, which keeps a broken example broken.
 */
export const raceMatchers = {
  async toBeSerializable(received: unknown, options?: RaceOptions) {
    const report = await exploreInTest(received as Race, options ?? {})
    return { pass: report.ok, message: () => renderReport(report) }
  },
}
