import { setImmediate as turn } from 'node:timers/promises'
import { beforeEach, expect, it, vi } from 'vitest'
import { systemClock } from '../../src/core/time/clock.ts'
import { deferred } from '../../src/core/time/deferred.ts'
import { jsonReply, type StudioReply } from '../../src/studio/reply.ts'
import { READ_LIMITS, SharedReads } from '../../src/studio/shared-reads.ts'

const REPLY = jsonReply(200, 'new')
let nowMs = 0
let reads: SharedReads
beforeEach(() => {
  reads = new SharedReads({ ...systemClock, monotonic: () => nowMs })
})

it.each([
  [0, 2_000, { isCapped: false, text: '{"isCapped":true}' }],
  [1_000, 10_000, {}],
  [0, 20_000, { total: { isCapped: true } }],
])('if a read took %d ms, caches its result for %d ms (result: %j)', async (tookMs, freshMs, result) => {
  const read = vi.fn(async () => {
    nowMs += tookMs
    return jsonReply(200, result)
  })
  await Promise.all(Array.from({ length: 100 }, () => reads.get('overview', read)))
  nowMs += freshMs - 1
  await reads.get('overview', read)
  expect(read).toHaveBeenCalledTimes(1)
  nowMs += 1
  await reads.get('overview', read)
  expect(read).toHaveBeenCalledTimes(2)
})

it('limits the number of running reads and of waiting reads', async () => {
  const slow = deferred<StudioReply>()
  const read = vi.fn(() => slow.promise)
  const admitted = Array.from({ length: READ_LIMITS.concurrency + READ_LIMITS.maxWaiting }, (_, key) =>
    reads.get(`${key}`, read),
  )
  await expect(reads.get('more', read)).rejects.toMatchObject({ status: 503 })
  await turn()
  expect(read).toHaveBeenCalledTimes(READ_LIMITS.concurrency)
  slow.resolve(REPLY)
  await Promise.all(admitted)
  expect(await reads.get('more', read)).toBe(REPLY)
})

it.each([
  [READ_LIMITS.maxEntries + 1, 1],
  [2, READ_LIMITS.maxSize / 2],
])("the studio's cache evicts its oldest entry after %d results of size %d", async (count, size) => {
  for (let key = 0; key < count; key++)
    await reads.get(`${key}`, async () => jsonReply(200, 'x'.repeat(size)))
  expect((await reads.get('1', async () => REPLY)) === REPLY).toBe(false)
  expect((await reads.get('0', async () => REPLY)) === REPLY).toBe(true)
})

it('does not cache the result of a read that began before an action', async () => {
  const before = reads.get('overview', async () => jsonReply(200, 'old'))
  reads.clear()
  await before
  expect(await reads.get('overview', async () => REPLY)).toBe(REPLY)
})
