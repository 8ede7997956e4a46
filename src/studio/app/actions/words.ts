import type { ActionName } from '../../../admin/model.ts'

interface Words {
  readonly verb: string
  /** Replaces `verb` on the confirmation button, where the number of items follows it. */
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

/** The wording for jobs and schedule runs, which avoids saga terms such as step, pivot and compensation. */
const JOB_WORDS: Partial<Record<ActionName, Partial<Words>>> = {
  'work.retry': { effect: 'Retries the job now, skipping any delay before its next attempt.' },
  'work.skip': {
    verb: 'Skip',
    effect: 'Marks the failing attempt as done. Use this after you have done the work manually.',
  },
  'work.cancel': { effect: 'Aborts the job, or prevents it from starting.' },
  'work.abandon': {
    effect: 'Terminates the job immediately, without needing a worker or running onFailure.',
  },
  'work.purge': { effect: 'Deletes a finished job permanently.' },
}

export const ACTION_WORDS: Record<ActionName, Words> = {
  'messages.retry': {
    verb: 'Retry now',
    noun: 'message',
    effect: 'Skips the delay before the next attempt.',
    isRequest: true,
  },
  'messages.give-up': {
    verb: 'Move to dead letters',
    confirmVerb: 'Stop retrying',
    noun: 'message',
    effect:
      'Moves the message to the dead letters, so that later messages with the same key can overtake it.',
    isRisky: true,
    isRequest: true,
  },
  'workers.pause': {
    verb: 'Pause',
    noun: 'kind',
    effect: 'Lets running work finish, but no process starts any more. New work waits until you resume.',
  },
  'workers.resume': {
    verb: 'Resume',
    noun: 'kind',
    effect: 'Starts processing again, including the backlog.',
  },
  'consumers.rename': {
    verb: 'Rename',
    noun: 'consumer',
    effect: 'Makes both names refer to the same consumer. Do this before you deploy the new name.',
  },
  'consumers.release': {
    verb: 'Release',
    noun: 'former name',
    effect: 'Frees the name for a different consumer. Do this once no code uses the former name.',
    isRisky: true,
  },
  'consumers.take-over': {
    verb: 'Take over',
    noun: 'consumer',
    effect:
      'Continues from another store’s position on the broker. That store’s consumer stops receiving events.',
    isRisky: true,
  },
  'consumers.remove': {
    verb: 'Remove',
    noun: 'consumer',
    effect:
      'Deletes its waiting events and dead letters permanently. If you bring the consumer back, it does not handle any event twice.',
    isRisky: true,
  },
  'schedules.run': {
    verb: 'Run now',
    confirmVerb: 'Run',
    noun: 'schedule',
    effect: 'Starts one extra run, as soon as all other runs have finished.',
    isRequest: true,
  },
  'schedules.pause': {
    verb: 'Pause',
    noun: 'schedule',
    effect: 'Stops starting new runs. A run that has already started continues.',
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
    effect: 'Delivers the message again. If it keeps failing, it becomes a dead letter again.',
    isRequest: true,
  },
  'dead-letters.purge': {
    verb: 'Purge',
    noun: 'dead letter',
    effect: 'Deletes the message permanently. It will never be handled.',
    isRisky: true,
  },
  'work.run': {
    verb: 'Run now',
    confirmVerb: 'Run',
    noun: 'saga',
    effect: 'Starts it without waiting for its scheduled time. Limits still apply.',
    isRequest: true,
  },
  'work.retry': {
    verb: 'Retry',
    noun: 'saga',
    effect:
      'Retries the failed call, or goes back to a step that you choose. No effect is repeated unless you accept it.',
    isRequest: true,
  },
  'work.skip': {
    verb: 'Skip step',
    noun: 'saga',
    effect:
      'Continues past the failed call, once you have done its work manually. Abandons calls that were not awaited.',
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
      'Terminates the saga and its children immediately. Nothing is compensated, so use this as a last resort.',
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
    effect:
      'Sends a signal, as your application would. This only helps if the saga is waiting for that signal.',
  },
  'work.purge': {
    verb: 'Purge',
    noun: 'saga',
    effect: 'Deletes a finished saga and its timeline permanently.',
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
      'Takes the lock from its holder. The holder may continue until its next renewal; only fenced writes are rejected.',
    isRisky: true,
  },
  'two-phase.recover': {
    verb: 'Recover',
    noun: 'transaction',
    effect:
      'Completes the recorded decision in each database. A transaction that has stayed undecided is rolled back.',
  },
}
