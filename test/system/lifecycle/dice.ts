import { seededRandom } from '../../../src/api/testing/seeded-random.ts'

export type Dice = ReturnType<typeof diceOf>

export function diceOf(seed: number) {
  const random = seededRandom(seed)
  const below = (limit: number): number => Math.floor(random() * limit)
  return {
    below,
    seed: () => below(2 ** 31),
    chance: (share: number) => random() < share,
    pick: <const T>(list: readonly T[]): T => list[below(list.length)] as T,
  }
}
