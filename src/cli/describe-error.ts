import { errorText } from '../core/errors/error-text.ts'
import { isHoldfastError } from '../core/errors/errors.ts'
import { Rejection } from '../core/errors/rejection.ts'
import { CliError, usageError } from './cli-error.ts'
import { EXIT } from './command.ts'

interface DescribedError {
  readonly exitCode: number
  readonly code: string
  /** Whether the command's change took effect. */
  readonly outcome: 'applied' | 'not-applied' | 'unknown'
  /** One sentence, without a trailing full stop. */
  readonly message: string
}

/** Error codes for a server that is unreachable or unusable. */
const UNAVAILABLE = ['STORE_UNAVAILABLE', 'LOCK_ENGINE_UNAVAILABLE', 'LOCK_ENGINE_UNUSABLE']

/** Errors that prevent a race test from running. They must not use exit code 1, which means "race found". */
const NOT_SEARCHED = ['RACE_BUSY']

/** `pg` detects an invalid URL only when it connects. Do not print the URL: it might contain a password. */
const INVALID_ADDRESS = usageError(
  'the postgres:// connection string is invalid: percent-encode special characters in the password',
)

/** Converts an error thrown by a command to a message and an exit code. */
export function describeCommandError(error: unknown): DescribedError {
  if (error instanceof CliError || error instanceof Rejection) {
    const { code } = error
    const exitCode = 'exitCode' in error ? error.exitCode : code === 'USAGE' ? EXIT.usage : EXIT.problem
    return { exitCode, code, outcome: 'not-applied', message: oneSentence(errorText(error)) }
  }
  if (isHoldfastError(error)) {
    const { code, outcome, cause } = error
    if (code === 'STORE_UNAVAILABLE' && (cause as { code?: unknown } | undefined)?.code === 'ERR_INVALID_URL')
      return describeCommandError(INVALID_ADDRESS)
    const unreachable = [...UNAVAILABLE, ...NOT_SEARCHED].includes(code) || outcome === 'unknown'
    const failed = unreachable ? EXIT.unreachable : EXIT.problem
    const exitCode = code === 'CONFIG_INVALID' ? EXIT.usage : failed
    return {
      exitCode,
      code,
      outcome,
      message: oneSentence(`${errorText(error)}${driverMessage(error)}${remedy(error)}`),
    }
  }
  const message = oneSentence(errorText(error))
  return {
    exitCode: EXIT.problem,
    code: 'UNEXPECTED',
    outcome: 'unknown',
    message: `unexpected: ${message}; run it again with --verbose and report what it prints`,
  }
}

/** Returns the driver's message in parentheses, to show the actual cause, such as a wrong password. */
function driverMessage({ code: ours, message: said, cause }: Error & { readonly code: string }): string {
  if (![...UNAVAILABLE, 'STATEMENT_FAILED'].includes(ours) || !(cause instanceof Error)) return ''
  const { code, errors } = cause as Error & { code?: string; errors?: unknown[] }
  // Node reports one error for each IP address of the host. They are alike, so the first is enough.
  const detail = errorText(cause.message === '' ? (errors?.[0] ?? '') : cause) || code
  return detail === undefined || said.includes(detail) ? '' : ` (${detail})`
}

/** Returns advice to append to the error message, or an empty string. */
function remedy(error: Error & { readonly code: string }): string {
  const { code } = error
  const failed = isHoldfastError(error, 'STORE_UNAVAILABLE') ? error.details.failed : undefined
  if (code === 'LOCK_ENGINE_UNAVAILABLE' || failed === 'connection')
    return ': check the connection string and that the server is running'
  if (failed === 'file') return ': check the path and the permissions of its folder'
  if (code === 'WORK_NOT_FOUND')
    return '; if another service runs it, "holdfast find ID" shows its steps in this database'
  if (code === 'STORE_BUSY') return ': run it again, and look for a process that holds a transaction open'
  return ''
}

function oneSentence(text: string): string {
  return text.replaceAll(/\s*\n\s*/g, '; ').replace(/\.$/, '')
}
