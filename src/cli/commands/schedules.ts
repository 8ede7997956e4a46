import { type Command, textValue } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { readLimit } from '../whole-number.ts'
import { changeCommand, DRY_RUN } from '../with-admin.ts'
import { listing, timeOf } from '../work/listing.ts'

const SCHEDULE_PAGE = {
  name: { type: 'string', value: 'NAME', summary: 'only schedules that start work with this name' },
  after: { type: 'string', value: 'SCHEDULE', summary: 'continue after this schedule' },
  limit: { type: 'string', value: 'N', summary: 'show at most N; default 100' },
} as const

export const scheduleCommands: readonly Command[] = [
  listing(
    { name: 'schedules', summary: 'list the schedules with their last and next run', options: SCHEDULE_PAGE },
    (admin, invocation) =>
      admin.schedules({
        kind: textValue(invocation, 'name'),
        after: textValue(invocation, 'after'),
        limit: readLimit(invocation, 100),
      }),
    {
      name: ({ name }) => name,
      last: ({ last }) => `${timeOf(last?.atMs)} ${last?.state ?? ''}`,
      next: ({ nextAtMs, isPaused }) => (isPaused ? 'paused' : timeOf(nextAtMs)),
      cron: ({ cron, timezone }) => `${cron} ${timezone}`,
    },
  ),
  scheduling('run', 'run a schedule now, or as soon as its current run finishes', 'requested a run of'),
  scheduling('pause', 'stop a schedule from starting new runs', 'paused'),
  scheduling('resume', 'resume a paused schedule with its latest missed tick', 'resumed'),
  scheduling('retire', 'delete a schedule that no process declares', 'retired'),
]

function scheduling(verb: 'run' | 'pause' | 'resume' | 'retire', summary: string, done: string): Command {
  return {
    name: `schedules ${verb}`,
    summary,
    positionals: ['NAME'],
    options: { ...STORE_OPTIONS, 'dry-run': DRY_RUN },
    examples: [
      { line: `holdfast schedules ${verb} report`, does: 'take the name from "holdfast schedules"' },
    ],
    run: (invocation) =>
      changeCommand(
        invocation,
        { action: `schedules.${verb}`, filter: { name: invocation.positionals[0] as string } },
        done,
        'schedule',
      ),
  }
}
