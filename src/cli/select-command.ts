/** Translates the `Command` objects for commander, which parses the arguments and prints the help. */
import { CommanderError, Help, Option, Command as Parser } from 'commander'
import { usageError } from './cli-error.ts'
import { type Command, type CommandSections, EXIT, type Invocation, type OptionSpec } from './command.ts'
import { GROUP_SUMMARIES } from './commands.ts'
import type { Io } from './io.ts'
import { type ImportTools, loadTool, TOOL_SUMMARIES } from './load-tools.ts'
import { STORE_OPTIONS } from './open-store.ts'
import { readVersion } from './version.ts'

export interface CommandSources {
  readonly sections: CommandSections
  readonly importTools: ImportTools
}

type Selected = { readonly command: Command } & Omit<Invocation, 'io'>

const COLUMNS = 80
const COMMON_OPTIONS: Command['options'] = {
  json: { type: 'boolean', summary: 'print one JSON object on standard output' },
  verbose: { type: 'boolean', summary: 'show the stack trace of an error' },
}
const EXIT_CODES =
  'Exit codes: 0 ok, 1 problems found or failed, 2 store unreachable or outcome unknown, 64 usage.'
const OVERVIEW_END = `
Every command takes --help (with examples) and --json.
The database comes from holdfast.config.ts or DATABASE_URL, or from --store:
  sqlite:PATH, or postgres://USER:PASSWORD@HOST/DATABASE
${wrap(EXIT_CODES)}`

/**
 * Returns the command that `argv` selects, with its arguments. If `argv` asks for help or for the version,
 * prints that text and returns an exit code.
 * @throws CliError with exit code 64 if the arguments are invalid
 */
export async function selectCommand(
  argv: readonly string[],
  io: Io,
  { sections, importTools }: CommandSources,
): Promise<Selected | { readonly exitCode: number }> {
  const values: Record<string, string | boolean | string[]> = {}
  const root = createRoot(io)
  let current = root
  let selected: Selected | undefined

  function addOptions(parser: Parser, options: Command['options'], { hidden = false } = {}): void {
    for (const [name, spec] of Object.entries({ ...options, ...COMMON_OPTIONS })) {
      parser.addOption(new Option(flags(name, spec), spec.summary).hideHelp(hidden))
      // `opts()` would rename the options, and would merge `--no-x` with `--x`.
      parser.on(`option:${name}`, (value?: string) => {
        // Commander accepts any word as a value, so `purge --topic --dry-run` would not be a dry run.
        if (value !== undefined && /^-./.test(value) && !argv.includes(`--${name}=${value}`))
          parser.error(`--${name} needs a value; write a value that begins with "-" as --${name}=-1`)
        // Reject a repeated option, because the last value would silently win. --schema, --config and --shard
        // may repeat, so that a user can override the values that a wrapper script passes.
        if (spec.type === 'string' && name in values && !(name in STORE_OPTIONS))
          parser.error(`--${name} can be given only once`)
        // Always collect --store as a list. It may come before the command's name, and only the command knows
        // whether it accepts several.
        const isList = spec.type === 'list' || name === 'store'
        values[name] = isList ? [...((values[name] ?? []) as string[]), String(value)] : (value ?? true)
      })
    }
  }

  function defineGroup(parser: Parser): Parser {
    // The options of the store may come before the command, or between its words.
    addOptions(parser, STORE_OPTIONS, { hidden: true })
    return parser
      .usage('<command> [options]')
      .helpCommand(false)
      .passThroughOptions()
      .addHelpText('after', OVERVIEW_END)
      .hook('preSubcommand', async (_, next) => {
        current = next
        if (parser === root && Object.hasOwn(TOOL_SUMMARIES, next.name()))
          defineCommand(next, await loadTool(next.name(), importTools))
      })
  }

  function defineCommand(parser: Parser, command: Command): void {
    describe(parser, command)
    addOptions(parser, command.options)
    parser.hook('preSubcommand', (_, next) => {
      current = next
    })
    parser.action(() => {
      const foreign = Object.keys(values).find((name) => !(name in command.options || name in COMMON_OPTIONS))
      if (foreign !== undefined) parser.error(`unknown option '--${foreign}'`)
      if (Array.isArray(values.store) && command.options.store?.type !== 'list') {
        if (values.store.length > 1) parser.error('--store can be given only once, except to find and status')
        values.store = values.store[0] as string
      }
      selected = { command, values, positionals: parser.args }
    })
  }

  defineGroup(root)
  for (const [heading, commands] of Object.entries(sections)) {
    root.commandsGroup(heading)
    for (const command of commands) {
      const words = command.name.split(' ')
      let parent = root
      for (const [i, word] of words.slice(0, -1).entries()) {
        const summary = GROUP_SUMMARIES[words.slice(0, i + 1).join(' ')] ?? ''
        parent =
          parent.commands.find((c) => c.name() === word) ??
          defineGroup(parent.command(word).description(summary))
      }
      defineCommand(parent.command(words.at(-1) as string), command)
    }
  }
  root.commandsGroup('Find races, with holdfast-devtools:')
  for (const [name, summary] of Object.entries(TOOL_SUMMARIES)) root.command(name).summary(summary)

  try {
    // Commander's own `help` command reads only one word, and would not load the tools.
    await root.parseAsync(argv[0] === 'help' ? [...argv.slice(1), '--help'] : argv, { from: 'user' })
    return selected as Selected
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error
    if (error.exitCode === 0) return { exitCode: EXIT.ok }
    // Without --help, a missing command name is a usage error.
    if (error.code === 'commander.help') return { exitCode: EXIT.usage }
    throw usageError(`${problemOf(error, current)}: run "${fullName(current)} --help"`)
  }
}

/** Subcommands inherit these settings. */
function createRoot(io: Io): Parser {
  return new Parser('holdfast')
    .description('keep data consistent: set up and operate outboxes, jobs, sagas and locks')
    .version(readVersion(), '-v, --version', 'show the version')
    .helpOption('-h, --help', 'show this help')
    .enablePositionalOptions()
    .exitOverride()
    .configureOutput({ writeOut: (text) => io.out(text), writeErr: (text) => io.err(text), outputError() {} })
    .configureHelp({ helpWidth: COLUMNS, subcommandTerm: (parser) => parser.name() })
}

/** Declares the positional arguments and the texts of the help. */
function describe(
  parser: Parser,
  { summary, description, positionals = [], examples, exitCodes }: Command,
): void {
  for (const name of positionals) parser.argument(name.endsWith('?') ? `[${name.slice(0, -1)}]` : `<${name}>`)
  const details = description === undefined ? '' : `\n\n${description.replace(/(?<!\.)\n/g, ' ')}`
  const shown = examples.flatMap(({ line, does }) => [
    wrap(does, COLUMNS - 4).replace(/^/gm, '  # '),
    `  ${wrapExample(line)}`,
  ])
  parser
    .summary(summary)
    .description(summary + details)
    .addHelpText('after', ['', 'Examples:', ...shown, '', wrap(exitCodes ?? EXIT_CODES)].join('\n'))
}

/** Turns commander's message into the start of a sentence. */
function problemOf({ message }: CommanderError, parser: Parser): string {
  // Omit the value in `--name=value`, because it might contain a password.
  const [, flag] = /^error: unknown option '(--[^=]*)=/.exec(message) ?? []
  if (flag === undefined) return message.replace(/^error: |\.$/g, '').replace('\n(Did', ' (did')
  const isKnown = parser.options.some(({ long }) => long === flag)
  return isKnown ? `option '${flag}' does not take an argument` : `unknown option '${flag}'`
}

function flags(name: string, { type, value = 'VALUE' }: OptionSpec): string {
  return type === 'boolean' ? `--${name}` : `--${name} <${value}>`
}

function fullName(parser: Parser): string {
  return parser.parent === null ? parser.name() : `${fullName(parser.parent)} ${parser.name()}`
}

/** Continues a long line with a backslash, and keeps each option next to its value. */
function wrapExample(line: string): string {
  if (line.length <= COLUMNS - 2) return line
  const joined = line.replace(/( --\S+| >) (?![->])/g, '$1\0')
  return wrap(joined, COLUMNS - 6)
    .replaceAll('\0', ' ')
    .replaceAll('\n', ' \\\n    ')
}

function wrap(text: string, columns = COLUMNS): string {
  return new Help().boxWrap(text, columns)
}
