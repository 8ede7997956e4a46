import * as v from 'valibot'
import { checkArguments, isCount } from '../../core/validation/arguments.ts'
import { count } from '../../core/validation/option-schemas.ts'

const SEED_MAX = 2 ** 32 - 1

export const seedOption = v.optional(count(0, SEED_MAX), 1)

/**
 * Returns a generator of uniform random numbers in [0, 1). The same seed produces the same sequence. The
 * generator is not cryptographically secure.
 * @see mulberry32, https://gist.github.com/tommyettinger/46a874533244883189143505d203312c
 */
export function seededRandom(seed: number): () => number {
  checkArguments('seededRandom', isCount('seed', seed, 0, SEED_MAX))
  let state = seed >>> 0
  return () => {
    state = (state + 0x6d2b79f5) >>> 0
    let mixed = Math.imul(state ^ (state >>> 15), state | 1)
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61)
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 4_294_967_296
  }
}
