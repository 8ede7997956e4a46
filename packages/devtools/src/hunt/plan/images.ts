/** Plans which calls a run of the tests leaves as images. See search/forks.ts. */
import { totalmem } from 'node:os'
import type { Action, RecordedCall, StopCondition } from '../model.ts'

/** Each image is a process, and holds a socket. */
const MAX_IMAGES = 256
/** The part of the memory that the images may take. */
const MEMORY_SHARE = 0.25
/** The part of its pages that an image does not share with the others. A Django application had a quarter. */
const OWN_SHARE = 1 / 3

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

/** Returns the images of as many searches as one run of the tests can hold. The first search always fits. */
export function packImages(needs: readonly (readonly string[])[], calls: readonly RecordedCall[]): string[] {
  const bytes = calls.reduce((most, { memoryBytes }) => Math.max(most, memoryBytes ?? 0), 1)
  const memory = Math.min(totalmem(), process.constrainedMemory() || totalmem())
  const limit = Math.min(MAX_IMAGES, (memory * MEMORY_SHARE) / (bytes * OWN_SHARE))
  const images = new Set(needs[0])
  for (const keys of needs)
    if (images.size + keys.filter((key) => !images.has(key)).length <= limit)
      for (const key of keys) images.add(key)
  return [...images]
}
