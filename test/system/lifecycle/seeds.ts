import { randomInt } from 'node:crypto'

/** Returns the numbers in the variable `HOLDFAST_LIFECYCLE_<name>`, or undefined if it is not set. */
export const numbersIn = (name: string) =>
  process.env[`HOLDFAST_LIFECYCLE_${name}`]?.split(',').filter(Boolean).map(Number)

/** Returns the seeds of this run: the `fixed` or the given ones, and as many new ones as were asked for. */
export function seedsOfRun(fixed: readonly number[]): number[] {
  const [newSeeds = 0] = numbersIn('NEW_SEEDS') ?? []
  return [...(numbersIn('SEEDS') ?? fixed), ...Array.from({ length: newSeeds }, () => randomInt(1e9))]
}
