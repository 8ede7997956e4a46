import { readFileSync } from 'node:fs'
import { type Command, EXIT } from './command.ts'
import { commands } from './commands.ts'
import { commandHelp, overview } from './help.ts'
import type { Io } from './io.ts'
import { parseCommandLine } from './parse.ts'
import { printCommandError, toJson } from './print-error.ts'
import { escaping, terminalText } from './terminal-text.ts'

/**
 * Runs one command and returns its exit code. Never throws: errors are printed to standard error. With
 * `--json`, standard output also receives `{ error }`.
 */
export async function runCli(
  argv: readonly string[],
  io: Io,
  table: readonly Command[] = commands,
): Promise<number> {
  // Options after `--` belong to the user's own command.
  const own = argv.includes('--') ? argv.slice(0, argv.indexOf('--')) : argv
  const json = own.includes('--json')
  try {
    const parsed = parseCommandLine(argv, table)
    switch (parsed.kind) {
      case 'version':
        io.out(`${version()}\n`)
        return EXIT.ok
      case 'overview':
        // Without --help, a missing command name is a usage error.
        if (parsed.asked) io.out(overview(table, parsed.group))
        else io.err(overview(table, parsed.group))
        return parsed.asked ? EXIT.ok : EXIT.usage
      case 'help':
        io.out(commandHelp(parsed.command))
        return EXIT.ok
      case 'run': {
        const { command, values, positionals } = parsed
        const { exitCode, text, data } = await command.run({ values, positionals, io: escaping(io) })
        io.out(json ? toJson(data) : terminalText(text, io))
        return exitCode
      }
    }
  } catch (error) {
    return printCommandError(error, { io, json, verbose: own.includes('--verbose') })
  }
}

function version(): string {
  const file = new URL('../../package.json', import.meta.url)
  return (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version
}
