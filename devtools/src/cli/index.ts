import type { Command } from 'holdfast/internal/cli'
import { huntCommand } from './hunt/command.ts'
import { withExample } from './hunt/example.ts'
import { raceCommand } from './race/command.ts'

/** This package's CLI commands. Holdfast's `cli/load-tools.ts` imports them, and has a copy of their summaries. */
export const toolCommands: readonly Command[] = [withExample(huntCommand), raceCommand]
