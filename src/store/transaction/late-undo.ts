/**
 * After a callback has returned, Holdfast writes its own records, such as a work item's journal, and commits.
 * Work that the callback did not await can silently undo these writes. For example, a nested transaction can
 * roll back to an earlier savepoint, or a failed statement can turn the COMMIT into a ROLLBACK. Such a
 * transaction must fail as a whole.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import type { Control } from '../sql/control.ts'

export class LateUndo {
  /** Returns true from the callback's return until the end of Holdfast's transaction. */
  readonly isWatching: () => boolean
  /** The statements in flight that were sent after the callback had returned. These promises never reject. */
  readonly running = new Set<Promise<unknown>>()
  #undone: Error | undefined
  #failed: Error | undefined
  /**
   * The savepoints that were created after Holdfast's last write, so that a rollback to them is harmless.
   * Each maps to the error, if any, that was recorded before it.
   */
  #harmless: Map<string | undefined, Error | undefined> | undefined

  constructor(isWatching: () => boolean) {
    this.isWatching = isWatching
  }

  /** Defined if writes may have been undone. */
  get error(): Error | undefined {
    return this.#undone ?? this.#failed
  }

  /** Call it after Holdfast's last write. The library's hooks may then use their own savepoints. */
  allowSavepoints(): void {
    this.#harmless = new Map()
  }

  /** Reverses `allowSavepoints`. Call it before Holdfast writes again. */
  forbidSavepoints(): void {
    this.#harmless = undefined
  }

  noteControl(control: Control | undefined): void {
    if (control === undefined || !this.isWatching() || control.name?.startsWith('holdfast_')) return
    const { kind, name } = control
    if (kind === 'savepoint') this.#harmless?.set(name, this.#failed)
    else if (kind === 'rollback-to' && this.#harmless?.has(name)) this.#failed = this.#harmless.get(name)
    else if (kind === 'rollback-to' || kind === 'rollback') this.#undone ??= lateUndoError()
  }

  /**
   * Records the failure of a statement that was sent after the callback had returned. Ignores lazy promises,
   * because attaching a handler would start them.
   */
  follow(sent: unknown): void {
    if (!this.isWatching() || !(sent instanceof Promise) || sent.constructor !== Promise) return
    const finish = (): void => void this.running.delete(followed)
    const followed = sent.then(finish, (cause: unknown) => {
      this.#failed ??= lateUndoError(cause)
      finish()
    })
    this.running.add(followed)
  }
}

export function lateUndoError(cause?: unknown): HoldfastError<'TRANSACTION_STATE'> {
  const reason = 'a statement or nested transaction failed after the callback had returned; await it'
  return new HoldfastError('TRANSACTION_STATE', { reason }, { cause })
}
