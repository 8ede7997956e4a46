import { expect, it } from 'vitest'
import type { CompensationCause } from '../../../src/work/replay/cancellation.ts'
import { chooseEnding, type Ending, type EndingFacts } from '../../../src/work/replay/ending.ts'

const error = new Error('out of stock')
const threw = { kind: 'threw', error } as const
const unhandled = { kind: 'unhandled', error } as const
const cause = { kind: 'cancelled', error: { message: 'it was cancelled' } } as CompensationCause

const RETURNED: Omit<EndingFacts, 'state'> = {
  outcome: { kind: 'returned', output: 7 },
  cause: undefined,
  isPastPivot: false,
  hasOpenCalls: false,
  hasHeldBackCall: false,
  owesReplay: false,
  hasSkippedCall: false,
}

type Case = [string, Partial<EndingFacts>, Ending]
const waits: Ending = { kind: 'drain', abortsCalls: false }
const aborts: Ending = { kind: 'drain', abortsCalls: true }
const openAfterPivot = { hasOpenCalls: true, isPastPivot: true }

it.each<Case>([
  ['aborts nothing if no call is open', {}, waits],
  ['aborts open calls after a return', { hasOpenCalls: true }, aborts],
  ['aborts open calls after an error', { hasOpenCalls: true, outcome: threw }, aborts],
  ['lets open calls finish after an error past the pivot', { ...openAfterPivot, outcome: threw }, waits],
  ['aborts open calls after a return past the pivot', openAfterPivot, aborts],
  ['counts an unhandled failure as a return', { ...openAfterPivot, outcome: unhandled }, aborts],
  [
    'never skips a call that was held back',
    { hasHeldBackCall: true, outcome: threw, cause },
    { kind: 'replay' },
  ],
  ['replays once more under alwaysReplay', { owesReplay: true }, { kind: 'replay' }],
  ['does not replay once more to fail', { owesReplay: true, outcome: unhandled }, waits],
  ['does not replay once more to compensate', { owesReplay: true, cause }, waits],
  ['reports no mismatch yet', { hasSkippedCall: true }, waits],
])('a closing run %s', (_, facts, ending) => {
  expect(chooseEnding({ ...RETURNED, state: 'closing', ...facts })).toEqual(ending)
})

it.each<Case>([
  ['completes after a return', {}, { kind: 'complete', output: 7 }],
  ['fails after an error', { outcome: threw }, { kind: 'fail', error }],
  ['fails after an unhandled failure', { outcome: unhandled }, { kind: 'fail', error }],
  [
    'becomes stuck after an error past the pivot',
    { outcome: threw, isPastPivot: true },
    { kind: 'stuck', error },
  ],
  ['compensates although the code has caught the abort', { cause }, { kind: 'compensate', cause }],
  ["prefers the abort's cause to the code's error", { cause, outcome: threw }, { kind: 'compensate', cause }],
  ['does not compensate with code that skips a call', { cause, hasSkippedCall: true }, { kind: 'mismatch' }],
])('a drained run %s', (_, facts, ending) => {
  expect(chooseEnding({ ...RETURNED, state: 'drained', ...facts })).toEqual(ending)
})

it.each(['finished', 'parked', 'stuck', 'lost'] as const)('a %s run does nothing more', (state) => {
  expect(chooseEnding({ ...RETURNED, state, cause, hasSkippedCall: true })).toEqual({ kind: 'none' })
})
