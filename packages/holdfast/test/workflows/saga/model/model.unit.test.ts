/** Checks the protocols of sagas and of two-phase commit in every state that small examples can reach. */
import { describe, expect, it } from 'vitest'
import { explore } from './explore.ts'
import { sagaModel } from './saga.ts'
import { guardedBy, PROTOCOL, scenarios } from './scenarios.ts'
import { twoPhaseModel } from './two-phase.ts'
import type { Rules, Scenario } from './world.ts'

const problemsOf = (scenario: Scenario | undefined, rules: Rules): string[] => [
  ...explore(sagaModel(scenario as Scenario, rules)).problems.keys(),
]

describe('the saga journal applies or compensates every effect once and completes every saga', () => {
  it.each(Object.entries(scenarios))('%s', (_name, scenario) => {
    expect(problemsOf(scenario, PROTOCOL)).toEqual([])
  })
})

describe('removing any rule breaks the protocol', () => {
  it.each(Object.entries(guardedBy))('%s: %s', (rule, name) => {
    expect(problemsOf(scenarios[name], { ...PROTOCOL, [rule]: false })).not.toEqual([])
  })
})

describe('two-phase commit with two recoverers', () => {
  const problems = (retriesInsert: boolean, deletesAborts: boolean): string[] => [
    ...explore(twoPhaseModel({ retriesInsert, deletesAborts }, 2)).problems.keys(),
  ]
  it('commits in all databases or in none', () => expect(problems(true, false)).toEqual([]))
  it('fails if a recoverer deletes its decision to abort', () => expect(problems(true, true)).not.toEqual([]))
})
