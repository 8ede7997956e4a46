import type { ActionName } from '../../../admin/model.ts'

interface Words {
  readonly verb: string
  /** Labels the confirmation button, given a text such as `3 jobs`. Default: `verb`, followed by that text. */
  readonly confirm?: (items: string) => string
  readonly noun: string
  readonly effect: string
  /** Explains why the action leaves out an item that the page shows. */
  readonly appliesTo: string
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
    confirm: (items) => `Skip ${items}`,
    effect: 'Marks the failing attempt as done. Use this after you have done the work manually.',
  },
  'work.cancel': {
    effect: 'Aborts the job, or prevents it from starting.',
    appliesTo: 'Work cannot be cancelled once it has finished, is stuck or is running onFailure.',
  },
  'work.abandon': {
    effect: 'Terminates the job immediately, without needing a worker or running onFailure.',
  },
  'work.purge': {
    effect: 'Deletes a finished job permanently.',
    appliesTo: 'Only finished work can be purged.',
  },
}

export const ACTION_WORDS: Record<ActionName, Words> = {
  'messages.retry': {
    verb: 'Retry now',
    confirm: (items) => `Retry ${items} now`,
    noun: 'message',
    effect: 'Skips the delay before the next attempt.',
    appliesTo: 'Only a message that has failed can be retried, and not once its move is requested.',
    isRequest: true,
  },
  'messages.give-up': {
    verb: 'Move to dead letters',
    confirm: (items) => `Move ${items} to dead letters`,
    noun: 'message',
    effect:
      'Moves the message to the dead letters, so that later messages with the same key can overtake it.',
    appliesTo: 'Only a message that has failed can be moved, and only once.',
    isRisky: true,
    isRequest: true,
  },
  'workers.pause': {
    verb: 'Pause',
    noun: 'kind',
    effect: 'Lets running work finish, but no process starts any more. New work waits until you resume.',
    appliesTo: 'It is already paused, or no worker has ever run it.',
  },
  'workers.resume': {
    verb: 'Resume',
    noun: 'kind',
    effect: 'Starts processing again, including the backlog.',
    appliesTo: 'It is no longer paused.',
  },
  'consumers.rename': {
    verb: 'Rename',
    noun: 'consumer',
    effect: 'Makes both names refer to the same consumer. Do this before you deploy the new name.',
    appliesTo: 'No worker has run a consumer with this name.',
  },
  'consumers.release': {
    verb: 'Release',
    noun: 'former name',
    effect: 'Frees the name for a different consumer. Do this once no code uses the former name.',
    appliesTo: 'No consumer has this former name any more.',
    isRisky: true,
  },
  'consumers.take-over': {
    verb: 'Take over',
    noun: 'consumer',
    effect:
      'Continues from another store’s position on the broker. That store’s consumer stops receiving events.',
    appliesTo: 'No worker has run a consumer with this name.',
    isRisky: true,
    isRequest: true,
  },
  'consumers.remove': {
    verb: 'Remove',
    noun: 'consumer',
    effect:
      'Deletes its waiting events and dead letters permanently. If you bring the consumer back, it does not handle any event twice.',
    appliesTo: 'The consumer no longer exists.',
    isRisky: true,
  },
  'schedules.run': {
    verb: 'Run now',
    confirm: (items) => `Run ${items}`,
    noun: 'schedule',
    effect: 'Starts one extra run, as soon as all other runs have finished.',
    appliesTo: 'The schedule no longer exists.',
    isRequest: true,
  },
  'schedules.pause': {
    verb: 'Pause',
    noun: 'schedule',
    effect: 'Stops starting new runs. A run that has already started continues.',
    appliesTo: 'The schedule is already paused.',
  },
  'schedules.resume': {
    verb: 'Resume',
    noun: 'schedule',
    effect: 'Runs the latest missed tick, and then continues.',
    appliesTo: 'The schedule is no longer paused.',
  },
  'schedules.retire': {
    verb: 'Retire',
    noun: 'schedule',
    effect: 'Deletes a schedule that no process declares, with its input. Its missed tick never runs.',
    appliesTo: 'The schedule no longer exists.',
    isRisky: true,
  },
  'sessions.end': {
    verb: 'End',
    noun: 'session',
    effect: 'Closes the connection. Its open transaction is rolled back.',
    appliesTo: 'The session no longer blocks others.',
    isRisky: true,
  },
  'fences.reset': {
    verb: 'Reset',
    noun: 'fence',
    effect: 'Deletes the stored token. Former holders can write until the current holder presents its token.',
    appliesTo: 'The fence no longer exists.',
    isRisky: true,
  },
  'two-phase.forget': {
    verb: 'Forget',
    noun: 'transaction',
    effect: 'Closes the decision without changing any database. Use it after you have repaired the data.',
    appliesTo: 'Only an unfinished transaction with a decision can be forgotten.',
    isRisky: true,
  },
  'dead-letters.retry': {
    verb: 'Retry',
    noun: 'dead letter',
    effect: 'Delivers the message again. If it keeps failing, it becomes a dead letter again.',
    appliesTo: 'A dead letter is skipped if its retry is already requested, or if it no longer exists.',
    isRequest: true,
  },
  'dead-letters.purge': {
    verb: 'Purge',
    noun: 'dead letter',
    effect: 'Deletes the message permanently. It will never be handled.',
    appliesTo: 'A dead letter is skipped if it no longer exists.',
    isRisky: true,
  },
  'work.run': {
    verb: 'Run now',
    confirm: (items) => `Run ${items}`,
    noun: 'saga',
    effect: 'Starts it without waiting for its scheduled time. Limits still apply.',
    appliesTo: 'Only work that waits for its scheduled time can be run now.',
    isRequest: true,
  },
  'work.retry': {
    verb: 'Retry',
    noun: 'saga',
    effect:
      'Retries the failed call, or goes back to a step that you choose. No effect is repeated unless you accept it.',
    appliesTo:
      'For a whole list, this covers only work that is stuck or has failed unexpectedly. To skip the delay before a next attempt, select the rows, or open the Retrying tab.',
    isRequest: true,
  },
  'work.skip': {
    verb: 'Skip step',
    confirm: (items) => `Skip step in ${items}`,
    noun: 'saga',
    effect:
      'Continues past the failed call, once you have done its work manually. Abandons calls that were not awaited.',
    appliesTo:
      'For a whole list, this covers only stuck work. To skip a call that is being retried, select the rows, or open the Retrying tab.',
    isRisky: true,
  },
  'work.compensate': {
    verb: 'Compensate',
    noun: 'saga',
    effect: 'Reverses the completed steps. The pivot and later steps keep their effect.',
    appliesTo: 'Only a stuck saga can be compensated.',
    isRisky: true,
  },
  'work.abandon': {
    verb: 'Abandon',
    noun: 'saga',
    effect:
      'Terminates the saga and its children immediately. Nothing is compensated, so use this as a last resort.',
    appliesTo: 'Work cannot be abandoned once it has finished.',
    isRisky: true,
  },
  'work.cancel': {
    verb: 'Cancel',
    noun: 'saga',
    effect: 'Stops the saga and reverses its steps, unless it has passed its pivot (the point of no return).',
    appliesTo: 'Work cannot be cancelled once it has finished, is stuck or is compensating.',
    isRisky: true,
    isRequest: true,
  },
  'sagas.signal': {
    verb: 'Signal',
    noun: 'saga',
    effect:
      'Sends a signal, as your application would. This only helps if the saga is waiting for that signal.',
    appliesTo: 'Only a saga that has not finished can receive a signal.',
  },
  'work.purge': {
    verb: 'Purge',
    noun: 'saga',
    effect: 'Deletes a finished saga and its timeline permanently.',
    appliesTo: 'Only finished work can be purged, and a child only together with its parent.',
    isRisky: true,
  },
  'data.erase': {
    verb: 'Erase',
    noun: 'item',
    effect: 'Erases payloads, results and errors permanently.',
    appliesTo: 'No stored data matches.',
    isRisky: true,
  },
  'locks.release': {
    verb: 'Release',
    noun: 'lock',
    effect:
      'Takes the lock from its holder. The holder may continue until its next renewal; only fenced writes are rejected.',
    appliesTo: 'No holder that matches has a lock any more.',
    isRisky: true,
  },
  'two-phase.recover': {
    verb: 'Recover',
    noun: 'transaction',
    effect:
      'Completes the recorded decision in each database. A transaction that has stayed undecided is rolled back.',
    appliesTo: 'Only an unfinished transaction can be recovered.',
  },
}
