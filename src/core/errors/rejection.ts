/**
 * Thrown by the engine of a command, such as `store import`, if it has changed nothing. The command line chooses the
 * exit code. The message is one sentence and includes the remedy.
 */
export class Rejection extends Error {
  static {
    this.prototype.name = 'Rejection'
  }
  /** `USAGE` means that the operator must change the request. */
  readonly code: 'USAGE' | 'UNEXPECTED'

  constructor(
    message: string,
    { code = 'USAGE', ...options }: ErrorOptions & Partial<Pick<Rejection, 'code'>> = {},
  ) {
    super(message, options)
    this.code = code
  }
}
