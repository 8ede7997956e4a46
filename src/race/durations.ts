/**
 * Finds the places at which tasks store or return how long they took.
 *
 * A few runs cannot tell a duration from a count: 3, 2, 1 looks like a stock that nothing restores, and 6, 2, 2 like a cache.
 * An experiment can: a duration grows if the run is slowed down, and shrinks again afterwards.
 */
import { learnNoise, Noise, type Snapshot, wordsIn } from './noise.ts'

/** A small number, perhaps with a unit. Instants and generated ids have more digits. */
const AMOUNT = /^\d{1,4}(\.\d+)?\p{L}{0,2}$/u
/** Much longer than a step takes on a busy machine. */
const PAUSE_MS = 100
const PAUSES_MS_MAX = 1_000

/**
 * Adds the durations to `noise`. Runs nothing unless a small number varies between `samples`, which are runs of one serial order
 * with so many `steps`. `run` runs that order again, with a pause before each step. Returns false if nothing was run.
 */
export async function learnDurations(
  noise: Noise,
  samples: readonly Snapshot[],
  steps: number,
  run: (pauseMs: number) => Promise<Snapshot>,
): Promise<boolean> {
  const before = samples.map(amountsOf)
  const at = (runs: typeof before, key: string): number[] => runs.flatMap((amounts) => amounts.get(key) ?? [])
  // Durations in two rows may vary and still have the same sum.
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

/** Returns the places at which a row of the first sample differs from its twin in a later one. */
function differingPlaces(noise: Noise, [first, ...later]: readonly Snapshot[]): Set<string> {
  const differences = later.flatMap(
    (other) => learnNoise(new Noise(noise), first as Snapshot, other, []).differences,
  )
  return new Set(differences.map(({ path, word }) => `${path}\n${word}`))
}

/** Returns the sum of the small numbers at each place. */
function amountsOf(snapshot: Snapshot): Map<string, number> {
  const sums = new Map<string, number>()
  // Whole millionths, so that a sum does not depend on the order of the rows.
  for (const [key, word] of wordsIn(snapshot))
    if (AMOUNT.test(word)) sums.set(key, (sums.get(key) ?? 0) + Math.round(Number.parseFloat(word) * 1e6))
  return sums
}
