/** Checks that several of the upgrade tests share. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import type { Effect } from './stores.ts'

/** Returns the ids of each key, in their order. */
export function idsByKey(items: readonly Pick<Effect, 'id' | 'key'>[]): Record<string, string[]> {
  const ids: Record<string, string[]> = {}
  for (const { id, key } of items) ids[key] = [...(ids[key] ?? []), id]
  return ids
}

export function expectGrowing(values: readonly (number | bigint)[]): void {
  expect(values.filter((value, i) => i > 0 && value <= (values[i - 1] as number | bigint))).toEqual([])
}

/** Returns the fencing tokens that the operation `useLock` has recorded. */
export const tokensIn = (folder: string): bigint[] =>
  readFileSync(join(folder, 'tokens'), 'utf8').trimEnd().split('\n').map(BigInt)
