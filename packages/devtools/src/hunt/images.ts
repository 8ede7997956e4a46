/** Plans which calls a run of the tests leaves as images. See search/forks.ts. */
import { totalmem } from 'node:os'
import type { Action, RecordedCall, StopCondition } from './model.ts'

const MAX_IMAGES = 64
/** The part of the memory that the images may take, if none of them shares a page with another. */
const MEMORY_SHARE = 0.25

/** Returns the key of the next call of the same test. */
export function imageAfter(key: string): string {
  return key.replace(/\d+$/, (number) => String(Number(number) + 1))
}

export function imagesOf({
  actions,
  after,
}: {
  readonly actions: readonly Pick<Action, 'image'>[]
  readonly after?: unknown
}): string[] {
  const keys = actions.flatMap(({ image }) => image ?? [])
  return [...new Set([...keys, ...keys.slice(0, after === undefined ? 0 : 1).map(imageAfter)])]
}

/** The first entry runs only the tests of these calls. The fallback runs all, because a test may need earlier ones. */
export function forkEntries(operations: readonly string[]): [StopCondition, StopCondition] {
  const entry = { script: '', operations, isForked: true }
  return [{ ...entry, tests: [...new Set(operations.map((key) => key.replace(/#[^#]+$/, '')))] }, entry]
}

/** Packs the images that each search needs into few runs of the tests. Returns the entries of each search. */
export function planImages(
  needs: readonly (readonly string[])[],
  calls: readonly RecordedCall[],
): StopCondition[][] {
  const bytes = calls.reduce((most, { memoryBytes }) => Math.max(most, memoryBytes ?? 0), 1)
  const memory = Math.min(totalmem(), process.constrainedMemory() || totalmem())
  const limit = Math.min(MAX_IMAGES, (memory * MEMORY_SHARE) / bytes)
  const batches = new Set<Set<string>>()
  const chosen = needs.map((keys) => {
    const batch =
      [...batches].find((one) => one.size + keys.filter((key) => !one.has(key)).length <= limit) ??
      new Set<string>()
    for (const key of keys) batch.add(key)
    batches.add(batch)
    return batch
  })
  return chosen.map((batch) => forkEntries([...batch]))
}
