import { HoldfastError } from '../core/errors.ts'
import { refuseTransactionControl } from './forbidden-statements.ts'
import { type Control, controlOf } from './libraries/control.ts'
import type { OwnScope } from './own-scope.ts'

/** Maps each `tx.client` to its loan. */
export const loans = new WeakMap<object, Loan>()

/**
 * After an error with this reason, `store.transaction` retries and sends BEGIN before it runs the callback.
 */
export const NOT_BEGUN =
  'tx.client needs the write lock of SQLite; await a statement first, such as tx.query("select 1")'

const PLAIN =
  /^\s*(?:begin|start|commit|end|rollback|abort)(?:\s+(?:deferred|immediate|exclusive))?(?:\s+(?:work|transaction))?[\s;]*$/i
const NAME = 'holdfast_client'
const SAVEPOINT = `savepoint ${NAME}`

interface Savepoint {
  readonly name: string
  /** Discards the messages and hooks that were queued since the savepoint began. */
  readonly discard: () => void
}

/** Lends a Holdfast transaction to a library through `tx.client`. Library transactions become savepoints. */
export class Loan {
  readonly owner: OwnScope
  /** The library has sent BEGIN, and neither COMMIT nor ROLLBACK since. */
  hasBegun = false
  #hasOwnSavepoints = false
  /** Outermost first. */
  readonly #savepoints: Savepoint[] = []
  /** The savepoints that the last RELEASE removed. They are restored if that RELEASE fails. */
  #released: Savepoint[] = []

  constructor(owner: OwnScope) {
    this.owner = owner
  }

  get hasSavepoint(): boolean {
    return this.hasBegun || this.#hasOwnSavepoints
  }

  /**
   * Returns the text that replaces BEGIN, COMMIT or ROLLBACK, or undefined for other statements. @throws
   * UNSUPPORTED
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
          'a transaction on tx.client is a savepoint: it needs its own BEGIN, cannot have options, and cannot overlap with another one',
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
