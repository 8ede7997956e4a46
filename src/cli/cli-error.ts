import { EXIT } from './command.ts'

/** An error that a command raises itself. The message is one sentence and includes the remedy. */
export class CliError extends Error {
  static {
    this.prototype.name = 'CliError'
  }
  readonly exitCode: number
  readonly code: string
  /** Stack frames in the user's files, printed below the message. May be empty. */
  readonly frames: readonly string[]
  /** Another line of advice, printed below the message. */
  readonly hint: string | undefined

  constructor(
    code: string,
    exitCode: number,
    message: string,
    {
      frames = [],
      hint,
      ...options
    }: ErrorOptions & { readonly frames?: readonly string[]; readonly hint?: string } = {},
  ) {
    super(message, options)
    this.code = code
    this.exitCode = exitCode
    this.frames = frames
    this.hint = hint
  }
}

/** Returns the error for invalid arguments (exit code 64). Throw it before the command changes anything. */
export function usageError(message: string, options?: ErrorOptions): CliError {
  return new CliError('USAGE', EXIT.usage, message, options)
}
