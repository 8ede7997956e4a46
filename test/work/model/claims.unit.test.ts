import { describe, expect, it } from 'vitest'
import { type ClaimFaults, type ClaimRules, claimModel } from './claims.ts'
import { explore } from './explore.ts'

const PROTOCOL: ClaimRules = {
  checksLease: true,
  locksLease: ['start', 'park', 'call', 'end'],
  checksHolder: true,
  checksEpoch: true,
  locksSaga: true,
}
const STALE = 'a former holder changes the saga'

const problemsOf = (rules: ClaimRules, faults: Partial<ClaimFaults>): string[] => [
  ...explore(claimModel(rules, faults)).problems.keys(),
]

describe('the model of a saga that moves between processes', () => {
  it.each([
    { pause: 1, duplicate: 1, drop: 1 },
    { pause: 2, failover: 1 },
    { handBack: 1, pause: 1, duplicate: 1 },
    { handBack: 1, failover: 1 },
  ])('accepts only the writes of its latest claim, with the faults %j', (faults) => {
    expect(problemsOf(PROTOCOL, faults)).toEqual([])
  })

  it.each([
    ['checksLease', { pause: 1 }, 'a start commits after it was reported as failed'],
    ['checksEpoch', { duplicate: 1 }, STALE],
    ['checksHolder', { failover: 1 }, STALE],
    ['locksSaga', { drop: 1 }, STALE],
    ['checksEpoch', { handBack: 1 }, STALE],
  ])('finds a violation if the rule %s is disabled, given the faults %j', (rule, faults, problem) => {
    expect(problemsOf({ ...PROTOCOL, [rule]: false }, faults)).toContain(problem)
  })

  it('must lock the lease when it starts, because the saga has no row to lock yet', () => {
    expect(problemsOf({ ...PROTOCOL, locksLease: ['park', 'call', 'end'] }, { pause: 1 })).toEqual([
      'a start commits after it was reported as failed',
    ])
  })

  it("must have its row locked by a job's transaction, because that transaction does not lock the lease", () => {
    const withoutLock = { ...PROTOCOL, locksSaga: false }
    expect(problemsOf(withoutLock, { pause: 1 })).toContain(STALE)
    const locksLease = [...PROTOCOL.locksLease, 'transaction'] as const
    expect(problemsOf({ ...withoutLock, locksLease }, { pause: 1 })).toEqual([])
  })
})
