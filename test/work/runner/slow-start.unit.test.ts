import { describe, expect, it } from 'vitest'
import { manualClock } from '#support/manual-clock'
import { SlowStart } from '../../../src/work/runner/slow-start.ts'

function open() {
  const clock = manualClock()
  const slowStart = new SlowStart(clock, { onRoom() {}, countWriting: () => 0 })
  /** Begins as many of these items as it may, and returns their number. */
  function begin(wanted: number): number {
    let begun = 0
    for (; begun < wanted && slowStart.room > 0; begun++) slowStart.begun()
    return begun
  }
  function end(count: number): void {
    for (let i = 0; i < count; i++) {
      slowStart.ends()
      slowStart.finished()
    }
  }
  async function passPeriods(count: number): Promise<void> {
    for (let i = 0; i < count; i++) await clock.advance(250)
  }
  /** Returns the number of items that began in each period. */
  async function rampUp(total: number): Promise<number[]> {
    const counts: number[] = []
    for (let left = total; left > 0; left -= counts.at(-1) as number) {
      counts.push(begin(left))
      await passPeriods(1)
    }
    return counts
  }
  return { slowStart, begin, end, passPeriods, rampUp }
}

describe('slow start', () => {
  it('begins ten items, and doubles that number in each period', async () => {
    expect(await open().rampUp(100)).toEqual([10, 20, 40, 30])
  })

  it('replaces items at once if they have begun together and end together', async () => {
    const { begin, end, passPeriods, rampUp } = open()
    await rampUp(100)
    await passPeriods(2)
    end(100)
    expect(begin(100)).toBe(100)
  })

  it('gives no credit for an item of an earlier period that merely begins to wait', async () => {
    const { slowStart, begin, passPeriods } = open()
    begin(5)
    await passPeriods(1)
    for (let i = 0; i < 50; i++) slowStart.finished()
    expect(begin(100)).toBe(10)
  })

  it('starts slowly again after more than a second without a start', async () => {
    const { begin, passPeriods, rampUp } = open()
    await rampUp(100)
    await passPeriods(5)
    expect(begin(100)).toBe(10)
  })
})
