/** Compares repeated runs of the serial orders, to learn which values vary with time or randomness. */

import { HoldfastError } from 'holdfast/internal'
import { describeDifference, findLeftoverState, learnNoise } from './learn-noise.ts'
import { Noise, type NoiseData, outcomeOf, type Snapshot } from './noise.ts'
import { sameOutcome } from './outcome.ts'

/**
 * The runs of one serial order. There are normally two, with different random numbers, which reveals random values.
 * The first order has three. Its first two runs use the same random numbers, which reveals state that `setup` does not
 * reset.
 */
export interface SerialRuns {
  readonly order: readonly number[]
  readonly runs: readonly Snapshot[]
}

export interface SerialOutcome {
  readonly order: readonly number[]
  readonly snapshot: Snapshot
}

/** Everything that was learned from the serial orders. All other runs are compared with it. */
export interface ComparisonBaseline {
  readonly noise: NoiseData
  readonly serial: readonly SerialOutcome[]
}

interface SerialBaseline extends ComparisonBaseline {
  /** How the very first run differed from all later ones; undefined if it did not. */
  readonly firstRun: string | undefined
}

/** @throws RACE_SCHEDULE_DIVERGED if two runs of one order have a difference that is not noise */
export function learnSerialRuns(
  race: string,
  names: readonly string[],
  all: readonly SerialRuns[],
  durations = new Noise(),
): SerialBaseline {
  const noise = new Noise(durations)
  let firstRun: string | undefined
  for (const { order, runs } of all) {
    const [again, other] = runs.slice(-2) as [Snapshot, Snapshot]
    const learned = learnNoise(noise, again, other, names)
    const fail = (how: string): never => {
      const orderText = order.map((index) => names[index]).join(', then ')
      throw new HoldfastError('RACE_SCHEDULE_DIVERGED', {
        step: 0,
        reason:
          `race "${race}": the serial order ${orderText} produced two different outcomes: ${how}. ` +
          'Either the tasks or setup are not deterministic, or setup does not undo the changes of the previous run',
      })
    }
    if (learned.unexplained !== undefined) fail(learned.unexplained)
    if (runs.length < 3) continue
    const first = runs[0] as Snapshot
    const early = learnNoise(new Noise(durations), first, again, names)
    const trace = findLeftoverState(noise, early.differences, learned.differences, names)
    if (trace !== undefined) fail(trace)
    if (sameOutcome(outcomeOf(first, noise), outcomeOf(again, noise))) continue
    // The first run differs from the second. The cause may be leftover state, or just a timestamp in whole seconds.
    // Such a timestamp is not yet known as noise if the second and third runs fell in the same second.
    const isExplained = early.differences.every(
      ({ path, word, kind }) => kind === 'time' || noise.kinds.has(`${path}\n${word}`),
    )
    const times = early.differences.filter(({ kind }) => kind === 'time')
    const timed = new Noise(noise)
    for (const { path, word, kind } of times) timed.learn(path, word, kind)
    // The clock explains the difference if either condition holds:
    // 1. A timestamp differs, and every other difference is known noise.
    // 2. The two runs are equal once the differing timestamps are normalized.
    if (
      (times.length > 0 && isExplained && early.unexplained === undefined) ||
      sameOutcome(outcomeOf(first, timed), outcomeOf(again, timed))
    ) {
      for (const { path, word, kind } of times) noise.learn(path, word, kind)
    } else firstRun = early.unexplained ?? describeDifference(early.differences, names)
  }
  return {
    noise,
    serial: all.map(({ order, runs }) => ({ order, snapshot: runs.at(-2) as Snapshot })),
    firstRun,
  }
}
