import { HoldfastError } from 'holdfast/internal'
import { exploreWithin } from './explore.ts'
import { checkRace, type Race, type RaceOptions, resolveRaceOptions } from './race.ts'
import type { RaceReport } from './report/report.ts'
import { renderReport } from './report/report-terminal.ts'

/** The default timeout of a test in Vitest and Jest. */
const TEST_MS = 5_000
/** The fraction of the timeout that the search may use. The rest is a reserve for a busy machine. */
const SEARCH_FRACTION = 0.75

/** Returns the timeout of the current Vitest test, or the default limit under other test runners. */
function testMs(): number {
  const { __vitest_worker__: vitest } = globalThis as {
    __vitest_worker__?: { current?: { timeout?: number }; config?: { testTimeout?: number } }
  }
  const limit = vitest?.current?.timeout ?? vitest?.config?.testTimeout
  return typeof limit === 'number' && limit > 0 ? limit : TEST_MS
}

/**
 * Runs the search within the test's timeout, because a test that times out does not print the report.
 * Remedies are tried in the remaining time.
 */
async function exploreInTest(subject: string, race: Race, given: RaceOptions): Promise<RaceReport> {
  checkRace(subject, race, given)
  const limit = (testMs() * SEARCH_FRACTION) / 1_000
  const options = resolveRaceOptions(subject, { seconds: limit, ...race.definition.options, ...given })
  const report = await exploreWithin(race, options, limit)
  if (report.finding === undefined && !report.ok)
    throw new HoldfastError('RACE_UNTESTED', { text: renderReport(report), report })
  return report
}

/**
 * Explores the tasks and rejects if it finds a race. Works with any test runner. Unless `seconds` is set, the
 * search ends within the test's timeout. Returns the report, whose `coverage` shows how much was tested.
 * @throws RACE_FOUND
 * @throws RACE_UNTESTED if a task always fails or was not under the scheduler's control
 * @throws any error of `explore`
 * @example
 * ```ts
 * await assertSerializable(race, { seconds: 20 })
 * ```
 */
export async function assertSerializable(race: Race, options: RaceOptions = {}): Promise<RaceReport> {
  const report = await exploreInTest('assertSerializable', race, options)
  if (!report.ok) throw new HoldfastError('RACE_FOUND', { text: renderReport(report), report })
  return report
}

/**
 * Matchers for `expect.extend` in Vitest and Jest: `await expect(defineRace(…)).toBeSerializable({ seed })`.
 * Use `.not` to assert that a deliberately broken example still has a race.
 */
export const raceMatchers = {
  async toBeSerializable(received: unknown, options: RaceOptions = {}) {
    const report = await exploreInTest('toBeSerializable', received as Race, options)
    return { pass: report.ok, message: () => renderReport(report) }
  },
}
