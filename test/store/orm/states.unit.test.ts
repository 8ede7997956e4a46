/** The invariants of the guards' states, after every sequence of up to five events. */
import { expect, it } from 'vitest'
import {
  hasEntered,
  isCallbackRunning,
  isDecided,
  nextSessionState,
  type SessionEvent,
} from '../../../src/api/adapter/session-states.ts'
import {
  type AccessEvent,
  isEndingBranch,
  isOver,
  isRevoked,
  nextAccess,
  nextPhase,
  type PhaseEvent,
} from '../../../src/store/orm/gate-states.ts'

function sequencesOf<Event>(events: readonly Event[], maxLength = 5): Event[][] {
  if (maxLength === 0) return [[]]
  return [
    [],
    ...sequencesOf(events, maxLength - 1).flatMap((rest) => events.map((first) => [first, ...rest])),
  ]
}

const isLater = <Event>(events: Event[], one: Event, other: Event) =>
  events.lastIndexOf(one) > events.lastIndexOf(other)

it('the state of an ORM session records whether its outcome is decided and its callback has run, for any sequence of events', () => {
  for (const events of sequencesOf<SessionEvent>(['enter', 'verify', 'doubt', 'return', 'decide'])) {
    const state = events.reduce(nextSessionState, 'begun')
    expect([isDecided(state), hasEntered(state), isCallbackRunning(state)], events.join()).toEqual([
      events.includes('decide'),
      events.includes('enter'),
      isLater(events, 'enter', 'return'),
    ])
  }
})

it('for any sequence of events, each restriction on access to a connection is lifted only by its matching event', () => {
  for (const events of sequencesOf<AccessEvent>(['revoke', 'restore', 'end-branch', 'branch-ended'])) {
    const access = events.reduce(nextAccess, 'free')
    expect([isRevoked(access), isEndingBranch(access)], events.join()).toEqual([
      isLater(events, 'revoke', 'restore'),
      isLater(events, 'end-branch', 'branch-ended'),
    ])
  }
})

it.each<[PhaseEvent[], boolean]>([
  [[], false],
  [['begin', 'savepoint'], false],
  [['begin', 'end'], true],
  [['begin', 'end', 'savepoint'], true],
  [['begin', 'end', 'lose-track'], false],
  [['found-idle'], true],
  [['found-idle', 'found-open'], false],
  [['begin', 'delay-commit', 'found-open'], true],
  [['begin', 'refuse-commit', 'savepoint'], true],
  [['begin', 'refuse-commit', 'end', 'begin'], false],
])('tracks whether a transaction has ended after the events %j (expected: %s)', (events, expected) => {
  expect(isOver(events.reduce(nextPhase, 'unknown'))).toBe(expected)
})
