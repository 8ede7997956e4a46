/**
 * Sizes of the random campaigns in tests. A plain run tries few cases, always the same ones. `HOLDFAST_TEST_CASES=100` tries
 * a hundred times as many, and `HOLDFAST_TEST_SEED` chooses others. CI runs ten times as many.
 */
const factor = Number(process.env.HOLDFAST_TEST_CASES ?? 1)
if (!(factor >= 1)) throw new Error('HOLDFAST_TEST_CASES must be a number of at least 1')

export const casesOf = (count: number): number => Math.round(count * factor)

export const SEED = Number(process.env.HOLDFAST_TEST_SEED ?? 1)
