import type { Spec, SpecPermutation, SpecStep } from './spec.ts'

/**
 * Yields the permutations that the spec lists. If it lists none, yields every interleaving of the sessions,
 * in the same order as `isolationtester`. Pure.
 */
export function* permutationsOf({ permutations, sessions }: Spec): Generator<SpecPermutation> {
  if (permutations !== undefined) yield* permutations
  else yield* allPermutations(sessions.map(({ steps }) => steps))
}

/** Yields every interleaving of the sessions' steps. Steps of earlier sessions are tried first. */
function* allPermutations(sessions: readonly (readonly SpecStep[])[]): Generator<SpecPermutation> {
  if (sessions.every((steps) => steps.length === 0)) yield []
  for (const [index, [step, ...rest]] of sessions.entries()) {
    if (step === undefined) continue
    for (const after of allPermutations(sessions.with(index, rest))) yield [{ step, blockers: [] }, ...after]
  }
}
