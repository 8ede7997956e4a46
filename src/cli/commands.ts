import type { CommandSections } from './command.ts'
import { consumerCommands } from './commands/consumers.ts'
import { deadLetterCommands } from './commands/dead-letters.ts'
import { doctorCommand } from './commands/doctor.ts'
import { eraseCommand } from './commands/erase.ts'
import { fenceCommands } from './commands/fences.ts'
import { findCommand } from './commands/find.ts'
import { historyCommands } from './commands/history.ts'
import { idCommands } from './commands/id.ts'
import { jobCommands } from './commands/jobs.ts'
import { lockCommands } from './commands/locks.ts'
import { messageCommands } from './commands/messages.ts'
import { migrateCommand } from './commands/migrate.ts'
import { replicaCommands } from './commands/replicas.ts'
import { retryCommand } from './commands/retry.ts'
import { routeCommand } from './commands/route.ts'
import { sagaCommands } from './commands/sagas.ts'
import { scheduleCommands } from './commands/schedules.ts'
import { serveCommand } from './commands/serve.ts'
import { sessionCommands } from './commands/sessions.ts'
import { statusCommand } from './commands/status.ts'
import { storeCommands } from './commands/store.ts'
import { studioCommand } from './commands/studio.ts'
import { twoPhaseCommands } from './commands/two-phase.ts'
import { workerCommand } from './commands/worker.ts'
import { workersCommands } from './commands/workers.ts'

/**
 * The commands under their headings in `holdfast --help`. See `load-tools.ts` for `hunt` and `race`.
 *
 * To add a command:
 * 1. Create `commands/NAME.ts` and export a `Command` (see `command.ts`) with a name, a summary, options, at
 *    least one example, and a `run` function. `commands/fences.ts` is a short file to copy. A name with a
 *    space, such as `fences list`, defines a subcommand.
 * 2. Add the command to a section. Argument parsing, `--help`, `--json` and `--verbose` then work without
 *    further code. A new group of subcommands also needs a line in `GROUP_SUMMARIES`.
 * 3. In `run`, read options with `textValue`, `hasFlag` or `wholeNumber`. If the command needs the database,
 *    add `STORE_OPTIONS` to its options and call `withAdmin`. Its reads and actions belong in
 *    `src/admin/`, so that applications and the studio have them too.
 * 4. Return `{ exitCode, text, data }` instead of printing. `run-cli.ts` prints `text`, or `data` with
 *    `--json`. To fail, throw `usageError(...)` or a `CliError`.
 * 5. Add a test to `test/cli/`. The function `holdfast` in `test/cli/run.ts` runs a command in the test's
 *    process. To try the command by hand, run `npm run holdfast -- NAME`.
 */
export const commandSections: CommandSections = {
  'Set up:': [migrateCommand, doctorCommand, ...storeCommands],
  'Operate:': [
    statusCommand,
    workerCommand,
    studioCommand,
    retryCommand,
    ...workersCommands,
    ...consumerCommands,
    ...scheduleCommands,
    ...sessionCommands,
    ...historyCommands,
    findCommand,
    ...messageCommands,
    ...deadLetterCommands,
    ...jobCommands,
    ...sagaCommands,
    ...twoPhaseCommands,
    ...lockCommands,
    ...fenceCommands,
    ...replicaCommands,
    routeCommand,
    eraseCommand,
  ],
  'Serve other programs:': [serveCommand, ...idCommands],
}

/** The summaries of the words that only group subcommands. */
export const GROUP_SUMMARIES: Readonly<Record<string, string>> = {
  'dead-letters': 'inspect, retry and purge messages that failed permanently',
  workers: 'list, pause and resume consumers, jobs and sagas',
  consumers: 'rename and remove consumers',
  sessions: 'find and terminate database sessions that block others',
  messages: 'inspect waiting messages, and unblock their keys',
  jobs: 'inspect, run, retry and cancel jobs',
  sagas: 'inspect, signal, cancel and repair sagas',
  'two-phase': 'inspect and recover two-phase transactions',
  locks: 'inspect and release locks',
  fences: 'inspect and reset fencing tokens',
  replicas: "inspect a replica's lag and conflicts",
  'replicas conflicts': 'inspect conflicts between concurrent writes',
  store: 'move a store to another server, or remove it',
  id: 'generate and decode ids',
}
