import { ERRORS, type ErrorCode, type ErrorDetails, type ErrorKind, type Outcome } from './error-table.ts'

export type { ErrorCode, ErrorDetails, Outcome, PayloadIssue } from './error-table.ts'

export interface HoldfastErrorOptions extends ErrorOptions {
  /** Overrides the outcome of the code, for example if a connection was lost after COMMIT was sent. */
  readonly outcome?: Outcome
}

/**
 * Every error that Holdfast throws. `code` is stable, `outcome` states what is known about the write, and `details` has
 * the values of the message.
 *
 * ```ts
 * if (isHoldfastError(error, 'CONSTRAINT_VIOLATED')) log.info({ constraint: error.details.constraint })
 * ```
 */
export class HoldfastError<Code extends ErrorCode = ErrorCode> extends Error {
  static {
    this.prototype.name = 'HoldfastError'
  }
  readonly code: Code
  readonly outcome: Outcome
  readonly details: ErrorDetails<Code>
  /** A second error, which occurred during the cleanup after this one. */
  declare suppressed?: unknown

  constructor(code: Code, details: ErrorDetails<Code>, options: HoldfastErrorOptions = {}) {
    const kind: ErrorKind = ERRORS[code]
    const { outcome = kind.outcome, ...rest } = options
    super(kind.message(details as never), rest)
    this.code = code
    this.outcome = outcome
    this.details = details
  }
}

/** An error of any code, as a union: a comparison with `code` narrows `details`. */
export type AnyHoldfastError = { [Code in ErrorCode]: HoldfastError<Code> }[ErrorCode]

/**
 * Returns whether `error` is an error of Holdfast, and of this code if one is given. Use it instead of `instanceof`,
 * because a process may contain two copies of the package.
 */
export function isHoldfastError<Code extends ErrorCode>(
  error: unknown,
  code: Code,
): error is HoldfastError<Code>
export function isHoldfastError(error: unknown): error is HoldfastError | OlderError
export function isHoldfastError(error: unknown, code?: string): boolean {
  if (!(error instanceof Error)) return false
  const { code: found, outcome } = error as Partial<OlderError>
  return typeof found === 'string' && OUTCOMES.has(outcome) && (code === undefined || found === code)
}

const OUTCOMES: ReadonlySet<unknown> = new Set(['applied', 'not-applied', 'unknown'])

/** Returns whether waiting cannot fix the error, so that a background part ends with it. */
export function isPermanent(error: unknown): boolean {
  return kindOf(error)?.permanent === true
}

export function remedyOf(error: unknown): string | undefined {
  return kindOf(error)?.remedy
}

function kindOf(error: unknown): ErrorKind | undefined {
  return isHoldfastError(error) ? (ERRORS as Record<string, ErrorKind>)[error.code] : undefined
}

/** The base of error classes in folders that are not converted to the table of codes yet. */
export abstract class OlderError extends Error {
  abstract readonly code: string
  abstract readonly outcome: Outcome
  suppressed?: unknown
}
