import type { Command } from 'holdfast/internal/cli'
import { huntCommand } from './hunt/command.ts'
import { withExample } from './hunt/example.ts'
import { raceCommand } from './race/command.ts'

/** The development tools. `cli/load-tools.ts` in holdfast imports this file, and repeats their summaries. */
export const toolCommands: readonly Command[] = [withExample(huntCommand), raceCommand]
