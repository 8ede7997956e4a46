import { describe, expect, it } from 'vitest'
import { explore } from './explore.ts'
import { type FirstAttemptFaults, type FirstAttemptRules, firstAttemptModel } from './first-attempt.ts'

const PROTOCOL: FirstAttemptRules = {
  releaseAddsRow: true,
  stopAwaitsOutcome: true,
  endChecksCancellation: true,
  refusedEndAddsRow: true,
}

const problemsOf = (rules: FirstAttemptRules, faults: Partial<FirstAttemptFaults>): string[] => [
  ...explore(firstAttemptModel(rules, faults)).problems.keys(),
]

describe("the model of a job's first attempt", () => {
  it('neither repeats nor forgets the attempt despite crashes, stops, failures and a cancellation', () => {
    expect(problemsOf(PROTOCOL, { crash: 2, stop: 2, failure: 2, cancel: 1 })).toEqual([])
  })

  it.each([
    ['releaseAddsRow', { crash: 1, cancel: 1 }, 'an attempt leaves no record'],
    ['stopAwaitsOutcome', { stop: 1 }, 'the job runs again without a crash or a failure'],
    ['endChecksCancellation', { cancel: 1 }, 'a cancelled job completes'],
    ['refusedEndAddsRow', { cancel: 1 }, 'an attempt leaves no record'],
  ])('finds a violation if the rule %s is disabled, given the faults %j', (rule, faults, problem) => {
    expect(problemsOf({ ...PROTOCOL, [rule]: false }, faults)).toContain(problem)
  })
})
