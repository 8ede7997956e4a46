import { describe, expect, it } from 'vitest'
import { nextRelayStep, type RelayState } from '../../src/outbox/relay-step.ts'

const never = Number.POSITIVE_INFINITY

const idle: RelayState = {
  isStopping: false,
  inFlight: 0,
  inFlightMax: 100,
  largeBytes: 0,
  largeBytesMax: 0,
  readable: 0,
  resumeAtMs: 0,
  nextReadAtMs: 0,
  nextPollAtMs: 500,
  nextDueAtMs: 900,
  nextResumeAtMs: never,
}

describe('nextRelayStep', () => {
  const cases: [title: string, state: Partial<RelayState>, nowMs: number, step: object][] = [
    ['waits for the poll when there is nothing', {}, 100, { kind: 'wait', untilMs: 500 }],
    ['reads what a commit announced', { readable: 1 }, 100, { kind: 'read' }],
    [
      'waits a moment between reads that find little',
      { readable: 1, nextReadAtMs: 102 },
      100,
      { kind: 'wait', untilMs: 102 },
    ],
    ['polls when it is time', {}, 500, { kind: 'poll' }],
    ['a poll also serves what a commit announced', { readable: 1 }, 500, { kind: 'poll' }],
    ['a full hand reads nothing', { readable: 1, inFlight: 101 }, 100, { kind: 'wait', untilMs: 900 }],
    ['a full hand does not poll either', { inFlight: 101 }, 600, { kind: 'wait', untilMs: 900 }],
    ['delayed messages come before reads', { readable: 1 }, 900, { kind: 'start-due' }],
    ['waits for the next paused partition', { nextResumeAtMs: 200 }, 100, { kind: 'wait', untilMs: 200 }],
    [
      'waits out trouble, whatever there is to read',
      { readable: 3, resumeAtMs: 300 },
      100,
      { kind: 'wait', untilMs: 300 },
    ],
    ['goes on after trouble', { readable: 3, resumeAtMs: 300 }, 300, { kind: 'read' }],
    ['ends at once when it is stopped', { isStopping: true, readable: 3 }, 600, { kind: 'end' }],
    [
      'without partitions it waits to be rung',
      { nextPollAtMs: never, nextDueAtMs: never },
      100,
      { kind: 'wait', untilMs: never },
    ],
  ]
  it.each(cases)('%s', (_title, state, nowMs, step) => {
    expect(nextRelayStep({ ...idle, ...state }, nowMs)).toEqual(step)
  })
})
