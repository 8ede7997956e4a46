import { describe, expect, it } from 'vitest'
import { manualClock } from '#support/manual-clock'
import { fc } from '#support/random/fast-check'
import { nextStamp } from '../../../src/replication/crdt/hybrid-clock.ts'
import {
  compareHlcTimestamps,
  createHybridClock,
  decodeHlcTimestamp,
  encodeHlcTimestamp,
  type HlcTimestamp,
  lastWriterWins,
} from '../../../src/replication/crdt/index.ts'

const stamps: fc.Arbitrary<HlcTimestamp> = fc.record({
  wallMs: fc.oneof(
    fc.integer({ min: 0, max: 3 }),
    fc.maxSafeNat().map((n) => n % 2 ** 48),
  ),
  logical: fc.integer({ min: 0, max: 0xffff }),
  replica: fc.constantFrom('a', 'b', 'a-b', 'Ω', '~'),
})

describe('hybrid clocks', () => {
  it('return increasing stamps despite clock jumps and remote stamps', async () => {
    const events = fc.oneof(
      fc.record({ jumpToMs: fc.integer({ min: 0, max: 2000 }) }),
      fc.record({
        see: fc.record({ wallMs: fc.integer({ min: 0, max: 2000 }), logical: fc.nat({ max: 9 }) }),
      }),
    )
    await fc.assert(
      fc.property(fc.array(events), (list) => {
        let nowMs = 1000
        const clock = createHybridClock({
          replica: 'a',
          maxDriftMs: 5000,
          clock: { ...manualClock(), now: () => nowMs },
        })
        let last = clock.tick()
        for (const event of list) {
          let above = last
          if ('jumpToMs' in event) nowMs = event.jumpToMs
          else {
            const remote = { ...event.see, replica: 'b' }
            clock.observe(remote)
            if (compareHlcTimestamps(remote, above) > 0) above = remote
          }
          const next = clock.tick()
          expect(compareHlcTimestamps(next, above)).toBe(1)
          expect(compareHlcTimestamps(next, last)).toBe(1)
          last = next
        }
      }),
    )
  })

  it('accept a remote stamp only if it is at most maxDriftMs ahead', () => {
    let nowMs = 10_000
    const clock = createHybridClock({
      replica: 'a',
      maxDriftMs: 500,
      clock: { ...manualClock(), now: () => nowMs },
    })
    clock.observe({ wallMs: 10_500, logical: 3, replica: 'b' })
    expect(clock.tick()).toEqual({ wallMs: 10_500, logical: 4, replica: 'a' })
    const before = clock.last
    expect(() => clock.observe({ wallMs: 10_501, logical: 0, replica: 'b' })).toThrow(
      expect.objectContaining({
        code: 'CLOCK_DRIFT',
        outcome: 'not-applied',
        details: { replica: 'b', aheadMs: 501, maxDriftMs: 500 },
      }),
    )
    expect(clock.last).toBe(before)
    nowMs = 10_501
    clock.observe({ wallMs: 10_501, logical: 0, replica: 'b' })
  })

  it('continue after the stored stamp if the system clock was set back', () => {
    const last = { wallMs: 5000, logical: 7, replica: 'a' }
    const clock = createHybridClock({ replica: 'a', last, clock: { ...manualClock(), now: () => 10 } })
    expect(clock.tick()).toEqual({ wallMs: 5000, logical: 8, replica: 'a' })
  })

  it('move to the next millisecond after 65,536 events', () => {
    expect(nextStamp({ wallMs: 7, logical: 0xffff, replica: 'a' }, 7)).toEqual({
      wallMs: 8,
      logical: 0,
      replica: 'a',
    })
  })

  it('reject unknown options, a bad name and a negative drift', () => {
    expect(() => createHybridClock({ replica: '', maxDriftMs: -1, drift: 3 } as never)).toThrow(
      /unknown option "drift".*replica must be.*maxDriftMs must be/,
    )
  })
})

describe('a malformed stamp', () => {
  it.each([
    [{ wallMs: Number.NaN }],
    [{ wallMs: -1 }],
    [{ wallMs: 7.5 }],
    [{ wallMs: 2 ** 48 }],
    [{ wallMs: '7' }],
    [{ logical: Number.NaN }],
    [{ logical: 65_536 }],
    [{ replica: '' }],
    [{ replica: undefined }],
  ])('is rejected by clocks, encodeHlcTimestamp and registers: %j', (change) => {
    const bad = { wallMs: 7, logical: 0, replica: 'b', ...change } as HlcTimestamp
    const refused = expect.objectContaining({ code: 'PAYLOAD_INVALID' })
    const clock = createHybridClock({ replica: 'a', maxDriftMs: 2 ** 30 })
    const before = clock.last
    const status = lastWriterWins<string>()
    expect(() => clock.observe(bad)).toThrow(refused)
    expect(clock.last).toEqual(before)
    expect(() => createHybridClock({ replica: 'a', last: bad })).toThrow(refused)
    expect(() => encodeHlcTimestamp(bad)).toThrow(refused)
    expect(() => status.write(status.empty, bad, 'x')).toThrow(refused)
  })
})

describe('stamps', () => {
  it('keep their order when they are encoded', async () => {
    await fc.assert(
      fc.property(stamps, stamps, (a, b) => {
        const [x, y] = [encodeHlcTimestamp(a), encodeHlcTimestamp(b)]
        expect(x < y ? -1 : x > y ? 1 : 0).toBe(compareHlcTimestamps(a, b))
        expect(decodeHlcTimestamp(x)).toEqual(a)
      }),
    )
  })

  it.each([
    null,
    7,
    '',
    '0-0-a',
    '000000000001-0001-',
    '00000000000G-0001-a',
    '000000000001-00010-a',
    '000000000001-0001-\0',
  ])('cannot be decoded from %j', (text) => {
    expect(() => decodeHlcTimestamp(text)).toThrow(expect.objectContaining({ code: 'PAYLOAD_INVALID' }))
  })
})
