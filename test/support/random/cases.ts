/**
 * Controls randomized tests. By default they run a small, fixed set of cases. HOLDFAST_TEST_CASES multiplies
 * the number of cases (CI uses 10), and HOLDFAST_TEST_SEED selects different cases.
 */
const factor = Number(process.env.HOLDFAST_TEST_CASES ?? 1)
if (!(factor >= 1)) throw new Error('HOLDFAST_TEST_CASES must be a number of at least 1')

export const casesOf = (count: number): number => Math.round(count * factor)

/** vitest.config.ts has already replaced the value `random` by a number. */
export const SEED = Number(process.env.HOLDFAST_TEST_SEED || 1)
if (!Number.isSafeInteger(SEED)) throw new Error('HOLDFAST_TEST_SEED must be a whole number or "random"')
