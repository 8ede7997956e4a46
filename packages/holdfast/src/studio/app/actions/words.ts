import type { ActionName } from '../../../admin/model.ts'

interface Words {
  readonly verb: string
  /** Replaces `verb` before a count. */
  readonly confirmVerb?: string
  readonly noun: string
  readonly effect: string
  readonly isRisky?: true
  /** True if a worker carries the action out later, so that "done" would promise too much. */
  readonly isRequest?: true
}

export function wordsOf({ action, noun }: { action: ActionName; noun?: string | undefined }): Words {
  const words = { ...ACTION_WORDS[action], ...(noun && { noun }) }
  return noun === 'job' || noun === 'run' ? { ...words, ...JOB_WORDS[action] } : words
}

/** A job, like the run of a schedule, has no steps, pivot or compensations that its operator knows of. */
const JOB_WORDS: Partial<Record<ActionName, Partial<Words>>> = {
  'work.retry': { effect: 'Runs the job again, or ends the delay before its next attempt.' },
  'work.skip': {
    verb: 'Skip',
    effect: 'Treats the failing attempt as done. Use it after you did that work by hand.',
  },
  'work.cancel': { effect: 'Aborts the job, or keeps it from beginning.' },
  'work.abandon': { effect: 'Ends the job at once, without a worker and without its onFailure.' },
  'work.purge': { effect: 'Deletes an ended job permanently.' },
}

export const ACTION_WORDS: Record<ActionName, Words> = {
  'messages.retry': {
    verb: 'Retry now',
    noun: 'message',
    effect: 'Ends the pause before the next attempt.',
    isRequest: true,
  },
  'messages.give-up': {
    verb: 'Make it a dead letter',
    confirmVerb: 'Give up on',
    noun: 'message',
    effect: 'Stops the retries. Later messages of the key then pass this one.',
    isRisky: true,
    isRequest: true,
  },
  'workers.pause': {
    verb: 'Pause',
    noun: 'kind',
    effect: 'Finishes the work in flight, and starts no more in any process. New work waits.',
  },
  'workers.resume': { verb: 'Resume', noun: 'kind', effect: 'Continues with the work that has waited.' },
  'consumers.rename': {
    verb: 'Rename',
    noun: 'consumer',
    effect: 'Makes both names one consumer. Do this before you deploy the new name.',
  },
  'consumers.release': {
    verb: 'Release',
    noun: 'former name',
    effect: 'Frees the name for a different consumer. Do this when no code has the former name.',
    isRisky: true,
  },
  'consumers.take-over': {
    verb: 'Take over',
    noun: 'consumer',
    effect: 'Continues at the position of another store, whose consumer then reads nothing.',
    isRisky: true,
  },
  'consumers.remove': {
    verb: 'Remove',
    noun: 'consumer',
    effect:
      'Deletes its waiting events and dead letters permanently. If the consumer returns, it repeats nothing.',
    isRisky: true,
  },
  'schedules.run': {
    verb: 'Run now',
    confirmVerb: 'Run',
    noun: 'schedule',
    effect: 'Starts one extra run, as soon as no other run is unfinished.',
    isRequest: true,
  },
  'schedules.pause': {
    verb: 'Pause',
    noun: 'schedule',
    effect: 'Starts no further run. A run that has started goes on.',
  },
  'schedules.resume': {
    verb: 'Resume',
    noun: 'schedule',
    effect: 'Runs the latest missed tick, and then continues.',
  },
  'schedules.retire': {
    verb: 'Retire',
    noun: 'schedule',
    effect: 'Deletes a schedule that no process declares, with its input. Its missed tick never runs.',
    isRisky: true,
  },
  'sessions.end': {
    verb: 'End',
    noun: 'session',
    effect: 'Closes the connection. Its open transaction is rolled back.',
    isRisky: true,
  },
  'fences.reset': {
    verb: 'Reset',
    noun: 'fence',
    effect: 'Deletes the stored token. Former holders can write until the current holder presents its token.',
    isRisky: true,
  },
  'two-phase.forget': {
    verb: 'Forget',
    noun: 'transaction',
    effect: 'Closes the decision without changing any database. Use it after you have repaired the data.',
    isRisky: true,
  },
  'dead-letters.retry': {
    verb: 'Retry',
    noun: 'dead letter',
    effect:
      'Delivers the message again, possibly after newer messages with the same key. ' +
      'If it keeps failing, it becomes a dead letter again.',
    isRequest: true,
  },
  'dead-letters.purge': {
    verb: 'Purge',
    noun: 'dead letter',
    effect: 'Deletes the message permanently. It is never handled.',
    isRisky: true,
  },
  'work.run': {
    verb: 'Run now',
    confirmVerb: 'Run',
    noun: 'saga',
    effect: 'Ends the delay of its start. Limits still apply.',
    isRequest: true,
  },
  'work.retry': {
    verb: 'Retry',
    noun: 'saga',
    effect:
      'Runs the failed call again, or goes back to a step that you choose. It repeats no effect unless you accept that.',
    isRequest: true,
  },
  'work.skip': {
    verb: 'Skip step',
    noun: 'saga',
    effect:
      'Continues without the failed call, after you did that work by hand. A call that the saga has left open is given up.',
    isRisky: true,
  },
  'work.compensate': {
    verb: 'Compensate',
    noun: 'saga',
    effect: 'Reverses the completed steps. The pivot and later steps keep their effect.',
    isRisky: true,
  },
  'work.abandon': {
    verb: 'Abandon',
    noun: 'saga',
    effect:
      'Ends the saga and its children at once. Nothing is compensated. Use it if no other action helps.',
    isRisky: true,
  },
  'work.cancel': {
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
  'work.purge': {
    verb: 'Purge',
    noun: 'saga',
    effect: 'Deletes an ended saga and its timeline permanently.',
    isRisky: true,
  },
  'data.erase': {
    verb: 'Erase',
    noun: 'item',
    effect: 'Erases payloads, results and errors permanently.',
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
