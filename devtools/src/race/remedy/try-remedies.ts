import { errorText } from 'holdfast/internal'
import { learnNoise } from '../oracle/learn-noise.ts'
import { Noise } from '../oracle/noise.ts'
import type { SerialOutcome } from '../oracle/serial-runs.ts'
import type { Race, RaceOptions } from '../race.ts'
import type { RemedyResult } from '../report/remedy-result.ts'
import type { RaceReport } from '../report/report.ts'
import type { Exploration } from '../search/explorer.ts'
import { applyPgTrial, dropPgIndex } from './apply-trial.ts'
import { type Proposal, propose, type Trial } from './propose.ts'

type ExploreOnce = (race: Race, options: RaceOptions, trial: Trial | undefined) => Promise<Exploration>

/** The maximum number of schedules for one trial. */
const SCHEDULES_MAX = 200

/**
 * Tests each remedy by repeating the search with it. All trials share the rest of the search's budget.
 *
 * A remedy passes if no race is found and the tasks still have the same outcomes when they run serially. The
 * serial check rejects a remedy that simply makes every task fail. The result is deterministic for a given
 * seed and number of schedules. Pass `proposals` to test only some of the remedies.
 */
export async function tryRemedies(
  race: Race,
  { report, serial, catalog }: Exploration,
  options: Required<Pick<RaceOptions, 'schedules' | 'seconds'>> & RaceOptions,
  explore: ExploreOnce,
  proposals?: readonly Proposal[],
): Promise<RemedyResult[]> {
  const { finding, coverage, tasks } = report
  if (finding === undefined) return []
  let schedules = options.schedules - coverage.schedules
  let seconds = options.seconds - coverage.seconds
  const results: RemedyResult[] = []
  for (const proposal of proposals ?? propose(finding, tasks, catalog)) {
    const { remedy } = proposal
    if ('reason' in proposal) {
      results.push({ remedy, result: 'not tried', reason: proposal.reason })
      continue
    }
    let result: RemedyResult | undefined
    for (const trial of proposal.trials) {
      if (schedules < 2 * finding.serial.length + 1 || seconds <= 0) break
      const bounds = { schedules: Math.min(schedules, SCHEDULES_MAX), seconds }
      const [tried, used] = await tryOne(
        race,
        trial,
        { ...options, ...bounds },
        { finding, tasks, serial },
        explore,
      )
      schedules -= used.schedules
      seconds -= used.seconds
      result = { remedy, ...tried } as RemedyResult
      if (tried.result === 'removes') break
    }
    results.push(
      result ?? { remedy, result: 'not tried', reason: 'the search has no time or schedules left' },
    )
  }
  return results
}

type Tried = {
  [K in RemedyResult['result']]: Omit<Extract<RemedyResult, { result: K }>, 'remedy'>
}[RemedyResult['result']]

/** The result of the search without a remedy. */
interface Before {
  readonly finding: NonNullable<RaceReport['finding']>
  readonly tasks: readonly string[]
  readonly serial: readonly SerialOutcome[]
}

async function tryOne(
  race: Race,
  trial: Trial,
  options: RaceOptions,
  before: Before,
  explore: ExploreOnce,
): Promise<[Tried, { schedules: number; seconds: number }]> {
  const { how, rewriter } = trial
  try {
    const { report, serial: treated } = await explore(applyPgTrial(race, trial), options, trial)
    const { schedules, seconds, exhaustive } = report.coverage
    const used = { schedules, seconds }
    const other = before.serial.find(({ order, snapshot }) => {
      const now = treated.find((one) => one.order.join() === order.join())
      return (
        now === undefined ||
        learnNoise(new Noise(), snapshot, now.snapshot, before.tasks).unexplained !== undefined
      )
    })
    if (rewriter?.bypassed === true)
      return [
        {
          result: 'not tried',
          reason: 'a task uses several databases, so its statements cannot be put into one transaction',
        },
        used,
      ]
    // If no statement was rewritten, the trial tested nothing. The count includes the BEGIN that we add when we wrap a
    // task in a transaction.
    if (rewriter?.changed === 0)
      return [
        { result: 'not tried', reason: 'the remedy does not apply to any statement of the tasks' },
        used,
      ]
    // Accept a remedy that fixes the rows, even if the returned values still differ. A task may read those
    // values after its COMMIT, when the remedy no longer protects it.
    const isHarmless = report.finding?.harm === 'body' && before.finding.harm !== 'body'
    if (report.finding !== undefined && !isHarmless) {
      if (trial.incomplete !== undefined) return [{ result: 'not tried', reason: trial.incomplete }, used]
      const { anomaly, explanation } = report.finding
      return [{ result: 'does not remove', how, schedules, anomaly, explanation }, used]
    }
    if (other !== undefined) {
      const orderText = other.order.map((task) => before.tasks[task]).join(', then ')
      const explanation = `it changes the outcome of the serial order ${orderText}`
      return [{ result: 'does not remove', how, schedules, anomaly: undefined, explanation }, used]
    }
    const description = isHarmless
      ? `${how}; only returned values may still differ from every serial order`
      : how
    if (report.coverage.unrepeated > 0)
      return [{ result: 'not tried', reason: 'a wrong outcome could not be reproduced' }, used]
    // A short trial may have missed the race. Require as many runs as it took to find the race originally.
    if (!exhaustive && schedules < before.finding.run)
      return [{ result: 'not tried', reason: `the search reached its limit after ${schedules} runs` }, used]
    return [{ result: 'removes', how: description, change: trial.change, schedules, exhaustive }, used]
  } catch (error) {
    const reason = `with ${how}: ${errorText(error)}`
    return [
      { result: 'not tried', reason },
      { schedules: 0, seconds: 0 },
    ]
  } finally {
    if (trial.index !== undefined) await dropPgIndex(race)
  }
}
