import { describe, expect, it } from 'vitest'
import { nextRelayStep, type RelayState } from '../../../../src/messaging/outbox/relay/relay-step.ts'

const never = Number.POSITIVE_INFINITY

const idle: RelayState = {
  isStopping: false,
  inFlight: 0,
  maxInFlight: 100,
  largeBytes: 0,
  maxLargeBytes: 0,
  readable: 0,
  resumeAtMs: 0,
  nextReadAtMs: 0,
  nextPollAtMs: 500,
  nextDueAtMs: 900,
  nextResumeAtMs: never,
}

describe('nextRelayStep', () => {
  const cases: [title: string, state: Partial<RelayState>, nowMs: number, step: object][] = [
    ['waits for the next poll if there is no work', {}, 100, { kind: 'wait', untilMs: 500 }],
    ['reads a partition after a commit', { readable: 1 }, 100, { kind: 'read' }],
    [
      'waits for the minimum interval between reads',
      { readable: 1, nextReadAtMs: 102 },
      100,
      { kind: 'wait', untilMs: 102 },
    ],
    ['polls when it is time', {}, 500, { kind: 'poll' }],
    ['delays a poll to let messages accumulate', { nextReadAtMs: 510 }, 500, { kind: 'wait', untilMs: 510 }],
    ['prefers a due poll to a read', { readable: 1 }, 500, { kind: 'poll' }],
    [
      'does not read at the in-flight limit',
      { readable: 1, inFlight: 101 },
      100,
      { kind: 'wait', untilMs: 900 },
    ],
    ['does not poll at the in-flight limit', { inFlight: 101 }, 600, { kind: 'wait', untilMs: 900 }],
    ['delayed messages come before reads', { readable: 1 }, 900, { kind: 'start-due' }],
    ['waits for the next paused partition', { nextResumeAtMs: 200 }, 100, { kind: 'wait', untilMs: 200 }],
    [
      'pauses after a store failure, even if there are messages',
      { readable: 3, resumeAtMs: 300 },
      100,
      { kind: 'wait', untilMs: 300 },
    ],
    ['reads again after the pause', { readable: 3, resumeAtMs: 300 }, 300, { kind: 'read' }],
    ['ends immediately when it is stopped', { isStopping: true, readable: 3 }, 600, { kind: 'end' }],
    [
      'waits without a timer if it holds no partitions',
      { nextPollAtMs: never, nextDueAtMs: never },
      100,
      { kind: 'wait', untilMs: never },
    ],
  ]
  it.each(cases)('%s', (_title, state, nowMs, step) => {
    expect(nextRelayStep({ ...idle, ...state }, nowMs)).toEqual(step)
  })
})
