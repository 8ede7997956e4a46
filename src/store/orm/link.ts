import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { SendToDriver } from '../engine/engine.ts'
import type { CommitGate } from './gate.ts'

/** Sends statements in a library's open transaction. */
export interface LibraryLink {
  readonly library: string
  readonly gate: CommitGate
  /** The connection of the driver, if the library exposes it. */
  readonly client?: object
  /**
   * True if the transaction might not be open. If `gate.phase` is `unknown` too, Holdfast asks the server.
   */
  readonly isUncertain?: boolean
  readonly send: SendToDriver
  /**
   * For a gate that does not see the library's statements. Starts reporting their errors to `gate.onFailure`, or returns
   * false if it cannot.
   */
  readonly reportFailures?: () => boolean
  /** Replaces `gate.afterCommit` if the gate does not see the reply to COMMIT. */
  readonly afterCommit?: (hook: () => void) => void
}

/**
 * A library's open transaction. `link` is undefined for a synchronous SQLite connection, because Holdfast
 * cannot delay a synchronous COMMIT.
 */
export interface DetectedTransaction {
  readonly client?: object
  readonly link?: () => LibraryLink | Promise<LibraryLink>
}

export function noTransaction(library: string): HoldfastError<'CONFIG_INVALID'> {
  return new HoldfastError('CONFIG_INVALID', {
    subject: 'transaction',
    problems: [
      `no transaction is open on the ${library} handle; ` +
        'pass the object that belongs to the transaction, and await the call before the transaction ends',
    ],
  })
}

export function isNoTransaction(error: unknown): boolean {
  return isHoldfastError(error, 'CONFIG_INVALID') && error.details.subject === 'transaction'
}
