/**
 * Finds the places (columns, fields or words in a text) in which tasks store or return an elapsed time.
 *
 * A few runs are not enough to distinguish a duration from a count. The values 3, 2, 1 could be a stock level
 * that is never restored, and 6, 2, 2 could be the effect of a cache. So we experiment: a duration grows if
 * the run is slowed down, and shrinks again at normal speed.
 */
import { learnNoise } from './learn-noise.ts'
import { Noise, type Snapshot, wordsIn } from './noise.ts'

/** Matches a small number with an optional unit. Timestamps and generated ids have more digits. */
const AMOUNT = /^\d{1,4}(\.\d+)?\p{L}{0,2}$/u
/** The pause before each step of a slowed run. It is much longer than a step, even on a busy machine. */
const PAUSE_MS = 100
const PAUSES_MS_MAX = 1_000

/**
 * Finds the numbers that grow when a run is slowed down, and records them in `noise` as durations. A slow run is
 * expensive, so it is skipped unless some small number varies between the samples. Returns false if it was skipped.
 * @param samples runs of one serial order
 * @param steps the number of steps in that order
 * @param run runs that order again, with a pause before each step
 */
export async function learnDurations(
  noise: Noise,
  samples: readonly Snapshot[],
  steps: number,
  run: (pauseMs: number) => Promise<Snapshot>,
): Promise<boolean> {
  const before = samples.map(amountsOf)
  const at = (runs: typeof before, key: string): number[] => runs.flatMap((amounts) => amounts.get(key) ?? [])
  // Compare individual rows as well as sums, because two durations can change while their sum stays the same.
  const differing = differingPlaces(noise, samples)
  const varies = (key: string): boolean =>
    !noise.kinds.has(key) && (differing.has(key) || new Set(at(before, key)).size > 1)
  if (![...(before[0]?.keys() ?? [])].some(varies)) return false
  const slow = amountsOf(await run(Math.min(PAUSE_MS, PAUSES_MS_MAX / steps)))
  const after = [amountsOf(await run(0)), amountsOf(await run(0))]
  for (const [key, amount] of slow) {
    const isPeak = [at(before, key), at(after, key)].every(
      (others) => !others.includes(amount) && amount > Math.min(...others),
    )
    const [path = '', word = ''] = key.split('\n')
    if (isPeak) noise.learn(path, word, 'measured')
  }
  return true
}

function differingPlaces(noise: Noise, [first, ...later]: readonly Snapshot[]): Set<string> {
  const differences = later.flatMap(
    (other) => learnNoise(new Noise(noise), first as Snapshot, other, []).differences,
  )
  return new Set(differences.map(({ path, word }) => `${path}\n${word}`))
}

/** Returns the sum of the small numbers for each place (a column, a field or a word in a text). */
function amountsOf(snapshot: Snapshot): Map<string, number> {
  const sums = new Map<string, number>()
  // Sum integers (millionths), because a floating-point sum depends on the order of the rows.
  for (const [key, word] of wordsIn(snapshot))
    if (AMOUNT.test(word)) sums.set(key, (sums.get(key) ?? 0) + Math.round(Number.parseFloat(word) * 1e6))
  return sums
}
