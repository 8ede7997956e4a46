/**
 * After a callback has returned, Holdfast writes its own records, such as a saga's journal, and commits. Work that the
 * callback did not await can silently undo these writes. A nested transaction rolls back to an earlier savepoint, or a
 * failed statement turns the COMMIT into a ROLLBACK. Such a transaction must fail as a whole.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import type { Control } from '../sql/control.ts'

export class LateUndo {
  /** Set once writes may have been undone. */
  error: Error | undefined
  /** Returns true from the callback's return until the end of Holdfast's transaction. */
  readonly isWatching: () => boolean

  constructor(isWatching: () => boolean) {
    this.isWatching = isWatching
  }

  noteControl(control: Control | undefined): void {
    const isUndo = control?.kind === 'rollback' || control?.kind === 'rollback-to'
    if (isUndo && !control.name?.startsWith('holdfast_')) this.noteFailure(undefined)
  }

  /** Notes if a late statement fails. Ignores lazy promises, because a listener would start them. */
  follow(sent: unknown): void {
    if (this.isWatching() && sent instanceof Promise && sent.constructor === Promise)
      sent.catch((error: unknown) => this.noteFailure(error))
  }

  noteFailure(cause: unknown): void {
    if (this.isWatching()) this.error ??= lateUndoError(cause)
  }
}

export function lateUndoError(cause?: unknown): HoldfastError<'TRANSACTION_STATE'> {
  const reason = 'a statement or nested transaction failed after the callback had returned; await it'
  return new HoldfastError('TRANSACTION_STATE', { reason }, { cause })
}
