import { parseArgs } from 'node:util'
import { usageError } from './cli-error.ts'
import type { Command, OptionSpec } from './command.ts'
import { STORE_OPTIONS } from './open-store.ts'

export const COMMON_OPTIONS: Readonly<Record<string, OptionSpec>> = {
  json: { type: 'boolean', summary: 'print one JSON object on standard output' },
  verbose: { type: 'boolean', summary: 'show the stack trace of an error' },
  help: { type: 'boolean', summary: 'show this text' },
}

type Parsed =
  | { readonly kind: 'version' }
  /** Lists the subcommands of `group`, or all commands. `asked` is true if the user passed --help. */
  | { readonly kind: 'overview'; readonly group?: string; readonly asked: boolean }
  | { readonly kind: 'help'; readonly command: Command }
  | {
      readonly kind: 'run'
      readonly command: Command
      readonly values: Readonly<Record<string, string | boolean | undefined>>
      readonly positionals: readonly string[]
    }

/**
 * Finds the command that `argv` selects, and parses its arguments.
 * @throws CliError with exit code 64 if the arguments are invalid
 */
export function parseCommandLine(argv: readonly string[], commands: readonly Command[]): Parsed {
  argv = moveCommandFirst(argv, commands)
  const [first, second] = argv
  if (first === undefined) return { kind: 'overview', asked: false }
  if (first === '--version' || first === '-v') return { kind: 'version' }
  if (first === '--help' || first === '-h') return { kind: 'overview', asked: true }
  if (first === 'help') return parseCommandLine([...argv.slice(1), '--help'], commands)

  const exact = commands.find((c) => c.name === first)
  const group = commands.filter((c) => c.name.startsWith(`${first} `))
  const command = exact ?? group.find((c) => c.name.split(' ').every((word, i) => argv[i] === word))
  if (command === undefined && group.length > 0) {
    const asked = second === '--help' || second === '-h'
    if (second !== undefined && !asked) {
      throw usageError(
        `"${first}" has no command "${second}": choose ${joinWithOr(group.map((c) => c.name.slice(first.length + 1)))}`,
      )
    }
    return { kind: 'overview', group: first, asked }
  }
  if (command === undefined) {
    const names = [...new Set(commands.map((c) => c.name.split(' ')[0] as string))]
    throw usageError(`there is no command "${first}": choose ${joinWithOr(names)}, or run "holdfast --help"`)
  }
  return parseCommand(command, argv.slice(command.name.split(' ').length))
}

/** Moves options after the command name, so that `holdfast --json sagas --store URL list` works. */
function moveCommandFirst(argv: readonly string[], commands: readonly Command[]): readonly string[] {
  const words: string[] = []
  const options: string[] = []
  let at = 0
  for (; at < argv.length; at += 1) {
    const arg = argv[at] as string
    const [name = '', value] = arg.startsWith('--') ? arg.slice(2).split('=', 2) : []
    if (Object.hasOwn(STORE_OPTIONS, name)) {
      const last = value === undefined ? at + 1 : at
      options.push(...argv.slice(at, last + 1))
      at = last
    } else if (name === 'json' || name === 'verbose') options.push(arg)
    else if (arg.startsWith('-') || !isCommandPrefix([...words, arg].join(' '), commands)) break
    else words.push(arg)
  }
  return words.length === 0 ? argv : [...words, ...options, ...argv.slice(at)]
}

/** Returns true if `text` is the name of a command, or the first words of a name. */
function isCommandPrefix(text: string, commands: readonly Command[]): boolean {
  return commands.some(({ name }) => name === text || name.startsWith(`${text} `))
}

function parseCommand(command: Command, argv: readonly string[]): Parsed {
  const specs = { ...command.options, ...COMMON_OPTIONS }
  const help = `run "holdfast ${command.name} --help"`
  let parsed: ReturnType<typeof parseArgs>
  try {
    parsed = parseArgs({
      args: [...argv],
      strict: true,
      allowPositionals: true,
      options: {
        ...Object.fromEntries(Object.entries(specs).map(([name, { type }]) => [name, { type }])),
        help: { type: 'boolean', short: 'h' },
      },
    })
  } catch (error) {
    throw usageError(`${describeParseError((error as Error).message)}: ${help}`, { cause: error })
  }
  const values = parsed.values as Record<string, string | boolean | undefined>
  if (values.help === true) return { kind: 'help', command }
  const names = command.positionals ?? []
  const required = names.filter((name) => !name.endsWith('?'))
  const { positionals } = parsed
  const many = names.at(-1)?.endsWith('...?') === true
  if (!many && positionals.length > names.length) {
    throw usageError(`unexpected argument "${positionals[names.length]}": ${help}`)
  }
  const missing = required[positionals.length]
  if (missing !== undefined) throw usageError(`${missing} is missing: ${help}`)
  return { kind: 'run', command, values, positionals }
}

/** Makes an error of Node's `parseArgs` readable: shortens it, or explains "argument is ambiguous". */
function describeParseError(message: string): string {
  const [, option] = /^Option '(?:-\w, )?--([\w-]+)(?: <value>)?' argument is ambiguous/.exec(message) ?? []
  if (option !== undefined)
    return `--${option} needs a value; write a value that begins with "-" as --${option}=-1`
  const [sentence = ''] = message.split(/[.\n]/)
  return `${sentence[0]?.toLowerCase() ?? ''}${sentence.slice(1)}`
}

function joinWithOr(names: readonly string[]): string {
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} or ${names.at(-1)}`
}
