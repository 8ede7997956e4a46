import type { Command } from './command.ts'
import { checkCommand } from './commands/check.ts'
import { deadLetterCommands } from './commands/dead-letters.ts'
import { doctorCommand } from './commands/doctor.ts'
import { fenceCommands } from './commands/fences.ts'
import { huntCommand } from './commands/hunt.ts'
import { idCommands } from './commands/id.ts'
import { lockCommands } from './commands/locks.ts'
import { migrateCommand } from './commands/migrate.ts'
import { participantCheckCommand } from './commands/participant.ts'
import { raceCommand } from './commands/race.ts'
import { replicaCommands } from './commands/replicas.ts'
import { sagaCommands } from './commands/sagas.ts'
import { serveCommand } from './commands/serve.ts'
import { statusCommand } from './commands/status.ts'
import { studioCommand } from './commands/studio.ts'
import { twoPhaseCommands } from './commands/two-phase.ts'

/**
 * All commands, in the order in which `holdfast --help` lists them.
 *
 * To add a command:
 * 1. Create `commands/NAME.ts` and export a `Command` (see `command.ts`) with a name, a summary, options, at
 *    least one example, and a `run` function. `commands/fences.ts` is a short file to copy. A name with a
 *    space, such as `fences list`, defines a subcommand.
 * 2. Add the command to this array. Argument parsing, `--help`, `--json` and `--verbose` then work without
 *    further code.
 * 3. In `run`, read options with `textValue`, `hasFlag` or `wholeNumber`. If the command needs the database,
 *    add `STORE_OPTIONS` to its options and call `withStore`. Wrap changes in `audited`, which records them
 *    in the audit log. Queries that the studio needs too belong in `src/operations/`.
 * 4. Return `{ exitCode, text, data }` instead of printing. `run-cli.ts` prints `text`, or `data` with
 *    `--json`. To fail, throw `usageError(...)` or a `CliError`.
 * 5. Add a section `## NAME` to docs/reference/cli.md. A test checks that it mentions every option.
 * 6. Add a test to `test/cli/`. The function `holdfast` in `test/cli/run.ts` runs a command in the test's
 *    process. To try the command by hand, run `npm run holdfast -- NAME`.
 */
export const commands: readonly Command[] = [
  migrateCommand,
  huntCommand,
  raceCommand,
  statusCommand,
  studioCommand,
  ...deadLetterCommands,
  ...sagaCommands,
  ...twoPhaseCommands,
  ...lockCommands,
  ...fenceCommands,
  ...replicaCommands,
  participantCheckCommand,
  serveCommand,
  ...idCommands,
  checkCommand,
  doctorCommand,
]
