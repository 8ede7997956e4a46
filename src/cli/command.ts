import type { Io } from './io.ts'

/** The exit codes of all commands (see docs/reference/cli.md). Scripts depend on these numbers. */
export const EXIT = {
  ok: 0,
  /** The command ran and found problems, or failed. */
  problem: 1,
  /** The store cannot be reached, or it is unknown whether the change was made. */
  unreachable: 2,
  /** The arguments are invalid, and nothing was changed. EX_USAGE in sysexits.h. */
  usage: 64,
} as const

export interface OptionSpec {
  /** A `list` option can be given several times. */
  readonly type: 'string' | 'boolean' | 'list'
  /** The placeholder for a string value in the help, such as `AGE` in `--older-than AGE`. */
  readonly value?: string
  readonly summary: string
}

/** The definition of a command, used for parsing and for help text. See `commands.ts` to add a command. */
export interface Command {
  /** The words that select the command, such as `status` or `dead-letters list`. */
  readonly name: string
  readonly summary: string
  /**
   * Details that the help prints below the summary. The help wraps them, and keeps a line break after a full
   * stop.
   */
  readonly description?: string
  /** Replaces the standard line about exit codes at the end of the help. */
  readonly exitCodes?: string
  /** The names of the positional arguments: `ID` is required, `ID?` is optional, and `ID...?` may repeat. */
  readonly positionals?: readonly string[]
  readonly options: Readonly<Record<string, OptionSpec>>
  readonly examples: readonly Example[]
  run(invocation: Invocation): Promise<Report>
}

/** Maps each heading of `holdfast --help` to the commands below it. */
export type CommandSections = Readonly<Record<string, readonly Command[]>>

interface Example {
  readonly line: string
  readonly does: string
}

/** The parsed arguments of a command, with its output streams and environment. */
export interface Invocation {
  readonly values: Readonly<Record<string, string | boolean | readonly string[] | undefined>>
  readonly positionals: readonly string[]
  readonly io: Io
}

export interface Report {
  readonly exitCode: number
  /** The human-readable output, one entry per line. Line breaks inside an entry are escaped. */
  readonly text: readonly string[]
  /** Printed instead of `text` with `--json`. */
  readonly data: unknown
}

export function textValue(invocation: Invocation, name: string): string | undefined {
  const value = invocation.values[name]
  return typeof value === 'string' ? value : undefined
}

export function listValue(invocation: Invocation, name: string): readonly string[] | undefined {
  const value = invocation.values[name]
  return Array.isArray(value) ? value : undefined
}

export function hasFlag(invocation: Invocation, name: string): boolean {
  return invocation.values[name] === true
}
