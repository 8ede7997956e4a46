import { expect, it, vi } from 'vitest'
import { seededRandom } from '../../../src/api/testing/seeded-random.ts'
import { CAUGHT_UP, REPLAYED, type TimelineEvent } from '../../../src/work/replay/event-queue.ts'
import { Timeline } from '../../../src/work/replay/timeline.ts'

/** Returns the indexes of the events in the order of their release. `onRelease` runs after each. */
function releaseOrder(events: readonly TimelineEvent[], onRelease = () => {}): Promise<number[]> {
  return new Promise((resolve) => {
    const order: number[] = []
    const host = {
      enter() {},
      leave: () => resolve(order),
      readSignalsUntil: () => undefined,
      onBlocked() {},
    }
    const timeline = new Timeline([], host)
    for (const [index, event] of events.entries())
      timeline.add(event, () => {
        order.push(index)
        onRelease()
      })
  })
}

it('releases events by time and rank, and equal ones in the order in which they were added', async () => {
  const random = seededRandom(1)
  const below = (limit: number) => Math.floor(random() * limit)
  const events = Array.from({ length: 1_000 }, () =>
    below(10) === 0
      ? { atMs: below(2) ? REPLAYED : CAUGHT_UP, rank: 0 }
      : { atMs: below(50), rank: below(3) },
  )
  const sorted = [...events.entries()].sort(([, a], [, b]) => a.atMs - b.atMs || a.rank - b.rank)
  expect(await releaseOrder(events)).toEqual(sorted.map(([index]) => index))
})

it('releases aborted events first and only once, in the order in which they were added', async () => {
  const [first, second] = [new AbortController(), new AbortController()]
  const events = [
    { atMs: 1 },
    { atMs: 2 },
    { atMs: CAUGHT_UP, signal: second.signal },
    { atMs: 3, signal: first.signal },
    { atMs: 4, signal: AbortSignal.abort() },
  ]
  let released = 0
  const abortBoth = () => {
    if (++released === 2) for (const controller of [first, second]) controller.abort()
  }
  expect(await releaseOrder(events, abortBoth)).toEqual([4, 0, 2, 3, 1])
})

it.each([500, 5_000])('looks at each of %i waiting events only a few times', async (count) => {
  const { signal } = new AbortController()
  const looks = vi.spyOn(signal, 'aborted', 'get')
  await releaseOrder(Array.from({ length: count }, (_, atMs) => ({ atMs, signal })))
  expect(looks.mock.calls.length).toBeLessThan(3 * count)
})
