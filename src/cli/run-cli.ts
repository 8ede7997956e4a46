import { commandSections } from './commands.ts'
import type { Io } from './io.ts'
import { importToolCommands } from './load-tools.ts'
import { printCommandError, toJson } from './print-error.ts'
import { type CommandSources, selectCommand } from './select-command.ts'
import { escaping, terminalText } from './terminal-text.ts'

/**
 * Runs one command and returns its exit code. Never throws: errors are printed to standard error. With
 * `--json`, standard output also receives `{ error }`.
 */
export async function runCli(
  argv: readonly string[],
  io: Io,
  { sections = commandSections, importTools = importToolCommands }: Partial<CommandSources> = {},
): Promise<number> {
  // Options after `--` belong to the user's own command.
  const own = argv.includes('--') ? argv.slice(0, argv.indexOf('--')) : argv
  const json = own.includes('--json')
  try {
    const selected = await selectCommand(argv, io, { sections, importTools })
    if ('exitCode' in selected) return selected.exitCode
    const { command, values, positionals } = selected
    const { exitCode, text, data } = await command.run({ values, positionals, io: escaping(io) })
    io.out(json ? toJson(data) : terminalText(text, io))
    return exitCode
  } catch (error) {
    return printCommandError(error, { io, json, verbose: own.includes('--verbose') })
  }
}
