/**
 * Plans at which calls a run of Python or Ruby tests is forked. See `search/forks.ts`.
 *
 * - An *image* is a forked test process that waits just before one call, so that the search can replay the call.
 * - A *key* names an image by its test and the number of its call: `test_pay#2` is the second call of `test_pay`.
 * - An *entry* is a `StopCondition`: the point at which the tests are paused. Here, that is once all images exist.
 */
import { totalmem } from 'node:os'
import type { Action, RecordedCall, StopCondition } from '../model.ts'

/** The maximum number of images per test run. Each image costs a process, and a socket to the `holdfast` process. */
const MAX_IMAGES = 256
/** The fraction of the machine's memory that all images together may take. */
const MEMORY_SHARE = 0.25
/**
 * A fork shares each page of memory with its parent until one of them writes to it. This is the estimated fraction of
 * its pages that an image does not share. In a Django application, it was a quarter.
 */
const OWN_SHARE = 1 / 3

/** Returns the key of the next call of the same test: `test_pay#3` for `test_pay#2`. */
export function imageAfter(key: string): string {
  return key.replace(/\d+$/, (number) => String(Number(number) + 1))
}

/**
 * Returns the keys of the images (paused test processes) that a scenario needs, one per action of a Python or Ruby
 * test.
 *
 * If `after` is set, the scenario also needs the state of the database after its first action. That state is only saved
 * when an image is created, which happens just before a call. So the test's next call gets an image too: the state
 * before its third call is the state after its second.
 */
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

/**
 * Returns two ways to create the given images (paused test processes). The first runs only the tests that the images
 * belong to. The second is a fallback that runs all tests, because a test may depend on earlier ones.
 *
 * @param operations the keys of the images, such as `test_pay#2`. `StopCondition` stores them in its `operations`
 *   field.
 */
export function forkEntries(operations: readonly string[]): [StopCondition, StopCondition] {
  const entry = { script: '', operations, isForked: true }
  return [{ ...entry, tests: [...new Set(operations.map((key) => key.replace(/#[^#]+$/, '')))] }, entry]
}

/**
 * Chooses the images (paused test processes) for the next test run, covering as many searches as fit in memory. The
 * images for the first search are always included, even if they exceed the limit.
 *
 * @param needs the keys of the images that each search needs, with the most urgent search first
 * @param calls the recorded calls, which show how much memory a test process uses
 */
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
