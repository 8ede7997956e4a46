import type { Command } from './command.ts'
import { checkCommand } from './commands/check.ts'
import { huntCommand } from './commands/hunt.ts'
import { raceCommand } from './commands/race.ts'

/** The development tools. Only `load-tools.ts` imports this file, and it repeats their summaries. */
export const toolCommands: readonly Command[] = [huntCommand, raceCommand, checkCommand]
