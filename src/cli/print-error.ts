import { errorText } from '../core/errors/error-text.ts'
import { printable } from '../core/text/printable.ts'
import { withoutLogins } from '../core/text/secrets.ts'
import { CliError } from './cli-error.ts'
import { describeCommandError } from './describe-error.ts'
import type { Io } from './io.ts'
import { indentStoredText, terminalText } from './terminal-text.ts'

/** Prints the error and returns the exit code. */
export function printCommandError(
  error: unknown,
  { io, json, verbose }: { readonly io: Io; readonly json: boolean; readonly verbose: boolean },
): number {
  const { exitCode, code, outcome, ...described } = describeCommandError(error)
  // Many messages quote the input, and a mistyped command can put a connection string anywhere.
  const message = withoutLogins(described.message)
  const frames = error instanceof CliError ? error.frames : []
  const hint = error instanceof CliError && error.hint !== undefined ? [error.hint] : []
  const more = verbose
    ? indentStoredText(withoutLogins(stacksOf(error)))
    : frames.map((frame) => `    ${frame}`)
  io.err(terminalText([`holdfast: ${message}`, ...hint, ...more], { colour: false, columns: io.columns }))
  if (json) io.out(toJson({ error: { code, outcome, message } }))
  return exitCode
}

/**
 * Formats the output for `--json`. Bigints become strings, because JSON parsers round numbers above 2^53.
 * Control characters are escaped, so that the output is safe to print in a terminal.
 */
export function toJson(data: unknown): string {
  return `${printable(JSON.stringify(data, (_, value) => (typeof value === 'bigint' ? value.toString() : value)))}\n`
}

function stacksOf(error: unknown): string {
  if (!(error instanceof Error)) return errorText(error)
  const cause = error.cause === undefined ? '' : `\ncaused by: ${stacksOf(error.cause)}`
  return `${errorText(error, 'stack')}${cause}`
}
