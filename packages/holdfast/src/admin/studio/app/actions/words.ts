import type { ActionName } from '../../../api/model.ts'

interface Words {
  readonly verb: string
  readonly noun: string
  readonly effect: string
  readonly isRisky?: true
}

export const ACTION_WORDS: Record<ActionName, Words> = {
  'dead-letters.retry': {
    verb: 'Retry',
    noun: 'dead letter',
    effect:
      'Delivers the message again, possibly after newer messages with the same key. If it keeps failing, it becomes a dead letter again.',
  },
  'dead-letters.purge': {
    verb: 'Purge',
    noun: 'dead letter',
    effect: 'Deletes the message permanently. It is never handled.',
    isRisky: true,
  },
  'sagas.retry': {
    verb: 'Retry',
    noun: 'saga',
    effect: 'Runs the failed call again. Completed steps are not repeated.',
  },
  'sagas.skip': {
    verb: 'Skip step',
    noun: 'saga',
    effect: 'Continues without the failed call. Use it after you did that work by hand.',
    isRisky: true,
  },
  'sagas.compensate': {
    verb: 'Compensate',
    noun: 'saga',
    effect: 'Reverses the completed steps. The pivot and later steps keep their effect.',
    isRisky: true,
  },
  'sagas.cancel': {
    verb: 'Cancel',
    noun: 'saga',
    effect: 'Stops the saga and reverses its steps, unless it has passed its pivot (the point of no return).',
    isRisky: true,
  },
  'sagas.signal': {
    verb: 'Signal',
    noun: 'saga',
    effect: 'Sends a signal, as your application would. It helps only if the saga waits for that signal.',
  },
  'sagas.purge': {
    verb: 'Purge',
    noun: 'saga',
    effect: 'Deletes an ended saga and its timeline permanently.',
    isRisky: true,
  },
  'locks.release': {
    verb: 'Release',
    noun: 'lock',
    effect:
      'Takes the lock from its holder. The holder may continue until its next renewal; only fenced writes are refused.',
    isRisky: true,
  },
  'two-phase.recover': {
    verb: 'Recover',
    noun: 'transaction',
    effect:
      'Completes the recorded decision in each database. A transaction that has stayed undecided is rolled back.',
  },
}
