import { HoldfastError } from '../../core/errors/errors.ts'
import { type Control, controlOf } from '../sql/control.ts'
import { refuseTransactionControl } from '../sql/forbidden-statements.ts'
import type { BegunTransaction } from '../store.ts'
import { sharedByCopies } from './shared-by-copies.ts'

/** Maps each lent connection to the `BorrowedClient` that connects it to its Holdfast transaction. */
export const borrowedClients = sharedByCopies('borrowedClients', () => new WeakMap<object, BorrowedClient>())

const PLAIN =
  /^\s*(?:begin|start|commit|end|rollback|abort)(?:\s+(?:deferred|immediate|exclusive))?(?:\s+(?:work|transaction))?[\s;]*$/i
const NAME = 'holdfast_client'
const SAVEPOINT = `savepoint ${NAME}`

interface Savepoint {
  readonly name: string
  /** Discards the messages and hooks that were queued since the savepoint began. */
  readonly discard: () => void
}

/** The transaction that a lent connection belongs to. */
export interface ClientOwner extends BegunTransaction {
  /** Throws if the transaction cannot run a statement now. */
  assertOpen(): void
  /** Runs a statement of the lent connection. */
  statement<T>(send: () => Promise<T>): Promise<T>
  /** Runs a public function. The transaction waits for it, and fails if its error is not handled. */
  track<T>(call: () => T | Promise<T>, throwsSynchronously: boolean): Promise<T>
  /** Returns a function that discards the messages and hooks that are queued after this call. */
  mark(): () => void
  /** Makes the transaction fail even if the application catches the error. */
  doom(cause: unknown): void
}

/**
 * Lets a database library run statements in a Holdfast transaction through a lent connection. If the library
 * begins its own transaction, that transaction becomes a savepoint.
 */
export class BorrowedClient {
  readonly owner: ClientOwner
  /** True if the library has sent BEGIN and has not yet sent COMMIT or ROLLBACK. */
  hasBegun = false
  #hasOwnSavepoints = false
  /** The open savepoints, outermost first. */
  readonly #savepoints: Savepoint[] = []
  /** The savepoints that the last RELEASE removed. They are restored if that RELEASE fails. */
  #released: Savepoint[] = []

  constructor(owner: ClientOwner) {
    this.owner = owner
  }

  get hasSavepoint(): boolean {
    return this.hasBegun || this.#hasOwnSavepoints
  }

  /**
   * Translates the library's BEGIN, COMMIT or ROLLBACK to savepoint commands. Returns undefined for other
   * statements.
   * @throws UNSUPPORTED if a savepoint cannot replace the statement
   */
  replace(text: string): string | undefined {
    const control = controlOf(text, this.owner.store.dialect.name)
    if (control === undefined) return undefined
    const { kind, name, hasMore } = control
    if (name !== undefined) {
      if (hasMore) refuseTransactionControl(text, this.owner.store.dialect.name)
      this.#hasOwnSavepoints = true
      this.#follow(kind, name)
      return undefined
    }
    if (!PLAIN.test(text) || this.hasBegun === (kind === 'begin')) {
      const error = new HoldfastError('UNSUPPORTED', {
        reason:
          kind !== 'begin' && !this.hasBegun
            ? 'a statement cannot commit or roll back, because tx ends when its callback returns or throws'
            : 'a transaction on tx is a savepoint, so it must start with BEGIN, cannot have options, ' +
              'and cannot overlap with another transaction on that tx',
      })
      this.owner.doom(error)
      throw error
    }
    this.hasBegun = kind === 'begin'
    this.#follow(kind, NAME)
    if (kind === 'begin') return SAVEPOINT
    return kind === 'commit' ? `release ${SAVEPOINT}` : `rollback to ${SAVEPOINT}; release ${SAVEPOINT}`
  }

  /** Reports that a statement has failed. After a failed RELEASE, its savepoints still exist. */
  failed(text: string): void {
    const kind = controlOf(text, this.owner.store.dialect.name)?.kind
    if (kind === 'commit' || kind === 'release') this.#savepoints.push(...this.#released.splice(0))
  }

  #follow(kind: Control['kind'], name: string): void {
    if (kind === 'begin' || kind === 'savepoint') {
      this.#savepoints.push({ name, discard: this.owner.mark() })
      return
    }
    const at = this.#savepoints.findLastIndex((savepoint) => savepoint.name === name)
    if (kind === 'rollback' || kind === 'rollback-to') this.#savepoints[at]?.discard()
    this.#released = at < 0 ? [] : this.#savepoints.splice(kind === 'rollback-to' ? at + 1 : at)
  }
}
