import { describe, expect, it } from 'vitest'
import { checkBank } from './check-bank.ts'
import type { HistoryEvent } from './event.ts'

describe('bank', () => {
  const read = (value: unknown): HistoryEvent[] => [
    { type: 'invoke', process: 0, f: 'read', value: null },
    { type: 'ok', process: 0, f: 'read', value },
  ]
  it('reports a read with a different total', () => {
    const ops: HistoryEvent[] = [
      ...read({ a: 10, b: 90 }),
      { type: 'ok', process: 1, f: 'transfer', value: { from: 'a', to: 'b', amount: 5 } },
    ]
    expect(checkBank([...ops, ...read({ a: 5, b: 95 })])).toMatchObject({
      verdict: 'valid',
      operations: 3,
    })
    expect(checkBank([...ops, ...read({ a: 5, b: 90 })])).toMatchObject({
      verdict: 'invalid',
      anomalies: [
        {
          type: 'wrong-total',
          explanation: expect.stringContaining('add up to 95'),
          operations: [
            { status: 'ok', operations: [expect.stringMatching(/^read \{ \w+: \d+, \w+: \d+ \}$/)] },
          ],
        },
      ],
    })
    expect(checkBank(ops, { total: 120 }).anomalies[0]?.type).toBe('wrong-total')
  })
  it('reports a negative balance unless it is allowed', () => {
    expect(checkBank(read({ a: -5, b: 105 })).anomalies[0]?.type).toBe('negative-balance')
    expect(checkBank(read({ a: -5, b: 105 }), { negativeBalances: true })).toMatchObject({ verdict: 'valid' })
  })
  it('returns unknown if the history has no read', () => {
    expect(checkBank([{ type: 'ok', process: 0, f: 'transfer', value: {} }])).toMatchObject({
      verdict: 'unknown',
    })
  })
  it.each([
    [
      'decimal balances with equal totals',
      [
        { a: 0.1, b: 0.2 },
        { a: 0.3, b: 0 },
        { a: 1e-7, b: 0.2999999 },
      ],
      'valid',
    ],
    [
      'a tiny negative balance',
      [
        { a: 0.1, b: 0.2 },
        { a: -1e-7, b: 0.3000001 },
      ],
      'invalid',
    ],
    [
      'balances above 2^53',
      [
        { a: 2n ** 53n + 1n, b: 1 },
        { a: 2n ** 53n, b: 1 },
      ],
      'invalid',
    ],
    [
      'balances below 2^53 whose total is above it',
      [
        { a: 2 ** 53 - 1, b: 2 },
        { a: 2 ** 53 - 2, b: 2 },
      ],
      'invalid',
    ],
  ])('adds exactly: %s', (_, reads, verdict) => {
    expect(checkBank(reads.flatMap(read)).verdict).toBe(verdict)
  })
})
