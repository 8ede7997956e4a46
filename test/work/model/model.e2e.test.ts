/**
 * Checks the protocols of sagas and of two-phase commit in every state that small examples can reach.
 * @module-tag slow
 */
import { describe, expect, it } from 'vitest'
import { explore } from './explore.ts'
import { concurrentModel, raceModel } from './order.ts'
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
  it.each(Object.entries(guardedBy))('disabling %s causes a violation in the scenario "%s"', (rule, name) => {
    expect(problemsOf(scenarios[name], { ...PROTOCOL, [rule]: false })).not.toEqual([])
  })
})

describe('the order of events', () => {
  it.each([
    [true, []],
    [false, ['a call has the row of another branch']],
  ])(
    'replaying concurrent code is correct only if the order of outcomes is recorded (recorded: %s, violations: %j)',
    (recordsOrder, problems) => {
      expect([...explore(concurrentModel({ recordsOrder })).problems.keys()]).toEqual(problems)
    },
  )
  it.each([
    [{ usesStoredTime: true, readsBeforeTimer: true }, []],
    [{ usesStoredTime: false, readsBeforeTimer: true }, ['the later event wins']],
    [{ usesStoredTime: true, readsBeforeTimer: false }, ['the later event wins']],
  ])(
    'the earlier event always wins a race only if both rules are enabled (rules: %j, violations: %j)',
    (rules, problems) => {
      expect([...explore(raceModel(rules)).problems.keys()]).toEqual(problems)
    },
  )
})

describe('the model of a two-phase commit with two recovery processes', () => {
  const problems = (retriesInsert: boolean, deletesAborts: boolean): string[] => [
    ...explore(twoPhaseModel({ retriesInsert, deletesAborts }, 2)).problems.keys(),
  ]
  it('commits in all databases or in none', () => expect(problems(true, false)).toEqual([]))
  it('finds a violation if recovery deletes its abort decision', () =>
    expect(problems(true, true)).not.toEqual([]))
})
