import { printAge } from '../../core/text/print-age.ts'
import type { Command } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { changeCommand, DRY_RUN } from '../with-admin.ts'
import { listing } from '../work/listing.ts'

export const sessionCommands: readonly Command[] = [
  listing(
    { name: 'sessions list', summary: 'list the sessions whose locks are blocking others' },
    (admin) => admin.blockers(),
    {
      id: ({ id }) => id,
      waiters: ({ waiters }) => waiters,
      age: ({ transactionAgeMs }) => (transactionAgeMs === null ? '-' : printAge(transactionAgeMs)),
      session: ({ application, state, statement }) =>
        [application, state, statement].filter(Boolean).join(', '),
    },
  ),
  {
    name: 'sessions end',
    summary: 'terminate a blocking session, and roll back its transaction',
    positionals: ['ID', 'ID...?'],
    options: { ...STORE_OPTIONS, 'dry-run': DRY_RUN },
    examples: [{ line: 'holdfast sessions end 4711', does: 'take the id from "holdfast status"' }],
    run: (invocation) =>
      changeCommand(
        invocation,
        { action: 'sessions.end', filter: { ids: invocation.positionals } },
        'ended',
        'session',
      ),
  },
]
