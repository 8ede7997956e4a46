/**
 * Tests the detection of noise: random or time-dependent values that differ between runs of the same order.
 */
import { describe, expect, it } from 'vitest'
import { learnDurations } from '../../../src/race/oracle/detect-durations.ts'
import { mark } from '../../../src/race/oracle/generated-value-names.ts'
import { learnNoise } from '../../../src/race/oracle/learn-noise.ts'
import { Noise, outcomeOf, type Snapshot } from '../../../src/race/oracle/noise.ts'
import type { SnapshotRow } from '../../../src/race/oracle/outcome.ts'
import { learnSerialRuns } from '../../../src/race/oracle/serial-runs.ts'
import { distanceText } from '../../../src/race/oracle/timestamps.ts'

const NOON = Date.parse('2026-05-04T12:00:00Z')
const DAY = 86_400_000

function run(rows: SnapshotRow[], { at = NOON, values = [] as unknown[] } = {}): Snapshot {
  return {
    rows,
    returned: values.map((value) => ({ value })),
    errors: values.map(() => undefined),
    period: { fromMs: at, toMs: at + 40, aheadMs: 0 },
  }
}

const names = ['ann', 'ben']
/** Learns the noise from two runs that differ only in random and time-dependent values. */
function learned(one: Snapshot, other: Snapshot): Noise {
  const noise = new Noise()
  expect(learnNoise(noise, one, other, names).unexplained).toBeUndefined()
  expect(outcomeOf(one, noise)).toEqual(outcomeOf(other, noise))
  return noise
}

describe('timestamps', () => {
  const period = { fromMs: NOON, toMs: NOON + 40, aheadMs: 0 }
  it.each([
    ['2026-05-04T12:00:00.017123+00:00', 'now'],
    ['2026-05-04 14:00:00.02+02', 'now'],
    ['2026-05-04', 'now'],
    [String(NOON / 1_000), 'now'],
    [String(NOON + 20), 'now'],
    ['12:00:00', 'now'],
    ['00:00:00.001', 'now + 12 h'],
    ['00:00:00.039', 'now + 12 h'],
    ['2026-05-05T12:00:00.030Z', 'now + 1 d'],
    ['2026-05-04T12:00:30.005Z', 'now + 30 s'],
    ['2026-05-04T11:59:00.005Z', 'now - 1 min'],
    ['20260504120000', 'now'],
    ['20260505T120000Z', 'now + 1 d'],
    ['20261399120000', undefined],
    ['ann', undefined],
    ['12', undefined],
  ])('%s is %s', (text, distance) => {
    expect(distanceText(text, period)).toBe(distance)
  })
})

describe('noise', () => {
  const row = (r: SnapshotRow['r'], t = 'abo'): SnapshotRow => ({ t, r })

  it('detects durations in two rows, even if their sum is the same in each run', async () => {
    const took = (...ms: number[]) => run(names.map((who, at) => row({ who, ms: ms[at] })))
    const runs = [took(3, 4), took(3, 4), took(4, 3)]
    const durations = new Noise()
    await learnDurations(durations, runs, 4, async (pauseMs) => took(3 + pauseMs, 4 + pauseMs))
    const { noise } = learnSerialRuns('log', names, [{ order: [0, 1], runs }], durations)
    expect([...noise.kinds]).toEqual([['abo.ms\n1.0', 'measured']])
  })

  it('compares a time-dependent date by its distance from now, and so detects a lost day', () => {
    const paid = (at: number, days: number) =>
      run([row({ until: new Date(at + days * DAY).toISOString() })], { at })
    const noise = learned(paid(NOON, 2), paid(NOON + 5_000, 2))
    expect(outcomeOf(paid(NOON + 60_000, 2), noise)).toEqual(outcomeOf(paid(NOON, 2), noise))
    expect(outcomeOf(paid(NOON, 1), noise)).not.toEqual(outcomeOf(paid(NOON, 2), noise))
  })

  it('compares a constant date in the same column exactly', () => {
    const both = (at: number, fixed = '2040-01-01T00:00:00Z') =>
      run([row({ until: new Date(at).toISOString() }), row({ until: fixed })], { at })
    const noise = learned(both(NOON), both(NOON + 5_000))
    expect(outcomeOf(both(NOON + 90_000), noise)).toEqual(outcomeOf(both(NOON), noise))
    expect(outcomeOf(both(NOON, '2040-01-02T00:00:00Z'), noise)).not.toEqual(outcomeOf(both(NOON), noise))
  })

  it('notices if two rows get the same random code instead of different codes', () => {
    const codes = (a: string, b: string) => run([row({ who: 'ann', code: a }), row({ who: 'ben', code: b })])
    const noise = learned(codes('V1StGXR8', 'Zn29fkQp'), codes('a8Kd72mN', 'Lk3jd9sW'))
    expect(outcomeOf(codes('Qw8erTy1', 'pL0oKm9N'), noise)).toEqual(
      outcomeOf(codes('V1StGXR8', 'Zn29fkQp'), noise),
    )
    expect(outcomeOf(codes('Qw8erTy1', 'Qw8erTy1'), noise)).not.toEqual(
      outcomeOf(codes('a8Kd72mN', 'Lk3jd9sW'), noise),
    )
  })

  it('ignores a random word in text or embedded JSON, but compares the rest', () => {
    const mail = (code: string, who: string) =>
      run([row({ body: `order ${code} of ${who}`, data: JSON.stringify({ code, who }) })], {
        values: [{ location: `/orders/${code}` }],
      })
    const noise = learned(mail('V1StGXR8', 'ann'), mail('Zn29fkQp', 'ann'))
    expect(outcomeOf(mail('a8Kd72mN', 'ann'), noise)).toEqual(outcomeOf(mail('V1StGXR8', 'ann'), noise))
    expect(outcomeOf(mail('a8Kd72mN', 'ben'), noise).rows).not.toBe(
      outcomeOf(mail('V1StGXR8', 'ann'), noise).rows,
    )
  })

  it('ignores the values of generated ids, but notices a row that refers to the wrong parent', () => {
    const order = (id: number, who: string): SnapshotRow => row({ id: mark(String(id)), who }, 'orders')
    const item = (id: number, of: number, dish: string): SnapshotRow =>
      row({ id: mark(String(id)), order: mark(String(of)), dish }, 'item')
    const at = (...rows: SnapshotRow[]) => outcomeOf(run(rows), new Noise()).rows
    const right = at(order(1, 'ann'), order(2, 'ben'), item(5, 1, 'soup'), item(6, 2, 'rice'))
    expect(at(order(9, 'ben'), order(8, 'ann'), item(7, 8, 'soup'), item(6, 9, 'rice'))).toBe(right)
    expect(at(order(1, 'ann'), order(2, 'ben'), item(5, 2, 'soup'), item(6, 1, 'rice'))).not.toBe(right)
  })

  it('does not treat a different number of rows as noise', () => {
    const found = learnNoise(new Noise(), run([row({ n: 1 })]), run([row({ n: 1 }), row({ n: 1 })]), names)
    expect(found.unexplained).toBe('abo has 1 row, then 2 rows')
  })
})

describe('serial orders', () => {
  const balance = (n: unknown, t = 'account'): Snapshot => run([{ t, r: { balance: n } }], { values: [null] })
  const learn = (...runs: Snapshot[]) => learnSerialRuns('deposits', ['ann'], [{ order: [0], runs }])

  it('are rejected if values carry over from one run to the next', () => {
    expect(() => learn(balance(97), balance(94), balance(91))).toThrow(
      /race "deposits": the serial order ann produced two different outcomes: account.balance is 97, then 94, then 91/,
    )
    expect(() => learn(balance('on'), balance('off'), balance('on'))).toThrow(
      /account.balance is on, then off/,
    )
  })

  it('may contain a request counter inside a text', () => {
    const { noise } = learn(balance('request 1'), balance('request 3'), balance('request 5'))
    expect(outcomeOf(balance('request 9'), new Noise(noise))).toEqual(
      outcomeOf(balance('request 3'), new Noise(noise)),
    )
  })

  it('do not report a counter inside a text as leftover state, even if the text repeats its number', () => {
    const holder = (n: number) => balance(`ann:${n}:1`)
    expect(learn(holder(1), holder(3), holder(5)).firstRun).toBeUndefined()
  })

  it('may contain numbers that vary without a pattern, such as measurements', () => {
    const { noise } = learn(balance(3), balance(0), balance(7))
    expect(outcomeOf(balance(12), new Noise(noise))).toEqual(outcomeOf(balance(0), new Noise(noise)))
  })

  it('report state that `setup` does not reset if only the first run differs', () => {
    expect(learn(balance('new'), balance('old'), balance('old')).firstRun).toBe(
      'account.balance is new, then old',
    )
    expect(learn(balance('old'), balance('old'), balance('old')).firstRun).toBeUndefined()
  })
})
