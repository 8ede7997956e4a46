import { type Command, listValue } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { ACCEPT_RISK, DRY_RUN } from '../with-admin.ts'
import { bulkOptions } from '../work/filters.ts'
import { actOnOneItem, bulkCommand, listCommand, purgeWork, showItem } from '../work/shared-commands.ts'

export const jobCommands: readonly Command[] = [
  listCommand('job', [
    { line: 'holdfast jobs list --key customer-17', does: 'list the jobs of one key' },
    {
      line: 'holdfast jobs list --search ada@example.com',
      does: 'find the jobs that mention an email address',
    },
    { line: 'holdfast jobs list --name send-mail --state retrying', does: 'see why jobs keep failing' },
  ]),
  {
    name: 'jobs show',
    summary: "show a job's attempts, and why it is in its current state",
    positionals: ['ID'],
    options: STORE_OPTIONS,
    examples: [
      { line: 'holdfast jobs show mail-17', does: 'show the time, worker and error of each attempt' },
    ],
    run: (invocation) => showItem(invocation, 'job'),
  },
  bulkCommand('job', {
    name: 'jobs run',
    summary: 'run scheduled jobs now',
    request: () => ({ action: 'work.run' }),
    done: 'skipped the delay of',
    examples: [{ line: 'holdfast jobs run --name remind --key customer-17', does: 'send a reminder now' }],
  }),
  bulkCommand('job', {
    name: 'jobs retry',
    summary: 'retry failed jobs, or skip the delay before the next attempt',
    description: `A job keeps its idempotency key, and does not repeat transactions that it has committed.
It needs --accept-risk if its input fails schema validation, or if a newer job with its key may have run.
If its onFailure has committed a transaction, such as a refund, the retry is rejected with an error that names the transaction.`,
    options: {
      'accept-risk': ACCEPT_RISK,
      'accept-repeat': {
        type: 'list',
        value: 'NAME',
        summary:
          'retry even though onFailure has committed this transaction; requires an id, and can be repeated',
      },
    },
    request: (invocation) => ({
      action: 'work.retry',
      acceptRepeats: listValue(invocation, 'accept-repeat'),
    }),
    done: 'requested a retry of',
    examples: [
      { line: 'holdfast jobs retry mail-17', does: 'retry one job' },
      { line: 'holdfast jobs retry --state retrying', does: 'retry immediately after an outage' },
    ],
  }),
  bulkCommand('job', {
    name: 'jobs cancel',
    summary: 'abort jobs, or prevent them from starting',
    request: () => ({ action: 'work.cancel' }),
    done: 'requested the cancellation of',
    examples: [
      { line: 'holdfast jobs cancel --name remind --dry-run', does: 'list the jobs that would be cancelled' },
    ],
  }),
  {
    name: 'jobs skip',
    summary: "mark a job's failing attempt, or its failing onFailure, as done",
    positionals: ['ID'],
    options: { ...STORE_OPTIONS, 'dry-run': DRY_RUN },
    examples: [{ line: 'holdfast jobs skip mail-17', does: 'continue after you have done the work by hand' }],
    run: (invocation) =>
      actOnOneItem(invocation, { action: 'work.skip' }, 'skipped the failed attempt', 'job'),
  },
  {
    name: 'jobs abandon',
    summary: 'terminate a job immediately, without needing a worker or running onFailure',
    positionals: ['ID'],
    options: { ...STORE_OPTIONS, 'dry-run': DRY_RUN },
    examples: [
      { line: 'holdfast jobs abandon mail-17', does: 'terminate a job whose code no longer exists' },
    ],
    run: (invocation) => actOnOneItem(invocation, { action: 'work.abandon' }, 'abandoned', 'job'),
  },
  {
    name: 'jobs purge',
    summary: 'delete finished jobs',
    positionals: ['ID...?'],
    options: bulkOptions('job'),
    examples: [
      {
        line: 'holdfast jobs purge --state completed --older-than 7d',
        does: 'delete only jobs that succeeded',
      },
    ],
    run: (invocation) => purgeWork(invocation, 'job'),
  },
]
