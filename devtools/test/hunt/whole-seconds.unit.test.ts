/**
 * Two logins each return an expiry time in whole seconds, and a signed token that contains it. These values must be
 * recognized as time-dependent, no matter when during the runs the clock reaches the next second.
 */
import { createHash, randomUUID } from 'node:crypto'
import { expect, it } from 'vitest'
import { plainResponse } from '../../src/hunt/search/compared.ts'
import type { Snapshot } from '../../src/race/oracle/noise.ts'
import { learnSerialRuns } from '../../src/race/oracle/serial-runs.ts'

function jwt(exp: number): string {
  const parts = [{ alg: 'HS256' }, { exp }].map((part) =>
    Buffer.from(JSON.stringify(part)).toString('base64url'),
  )
  return [...parts, createHash('sha256').update(parts.join()).digest('base64url')].join('.')
}

function run(fromMs: number, durationMs: number): Snapshot {
  const expiries = [0.3, 0.8].map((share) => Math.floor((fromMs + share * durationMs) / 1_000) + 900)
  return {
    rows: expiries.map((expires_at) => ({ t: 'session', r: { secret: randomUUID(), expires_at } })),
    returned: expiries.map((expires_at) => {
      const body = JSON.stringify({ expires_at, token: jwt(expires_at) })
      return { value: plainResponse({ status: 200, headers: {}, body, bytes: Buffer.from(body) }) }
    }),
    errors: [undefined, undefined],
    period: { fromMs, toMs: fromMs + durationMs, aheadMs: 0 },
  }
}

it.each([100, 400, 700, 1_300, 2_500])(
  'does not mistake an expiry time for leftover state if each run takes %i ms',
  (durationMs) => {
    for (let offsetMs = 0; offsetMs < 1_000; offsetMs += 50) {
      const runs = [0, 1, 2].map((at) => run(1_800_000_000_000 + offsetMs + at * durationMs, durationMs))
      expect(
        learnSerialRuns('logins', ['A', 'B'], [{ order: [0, 1], runs }]).firstRun,
        `at ${offsetMs}`,
      ).toBeUndefined()
    }
  },
)
