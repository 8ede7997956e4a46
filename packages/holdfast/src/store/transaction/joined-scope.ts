import { HoldfastError } from '../../core/errors/errors.ts'
import type { Membership, StatementResult } from '../engine/engine.ts'
import type { Sql } from '../sql/sql.ts'
import type { JoinedTransaction, Store } from '../store.ts'
import { Scope } from './scope.ts'
import { toStatement } from './to-statement.ts'

/** The `tx` that a Holdfast function uses inside the transaction of a library, such as Kysely. */
export class JoinedScope extends Scope implements JoinedTransaction {
  readonly joined = true
  readonly membership: Membership
  /** True if writes are queued and sent as a batch. Batching is only useful in an asynchronous callback. */
  readonly batches: boolean
  #never: AbortSignal | undefined

  constructor(store: Store, membership: Membership, hasCallback: boolean) {
    super(store, membership.statements)
    this.membership = membership
    this.batches = hasCallback && !this.isSync
  }

  get isSync(): boolean {
    return this.membership.runSync !== undefined
  }

  override doom(cause: unknown): void {
    super.doom(cause)
    this.membership.doom?.(cause)
  }

  /** Runs the statement synchronously. If the driver is asynchronous, runs nothing and returns undefined. */
  tryRunSync(statement: Sql): StatementResult | undefined {
    this.assertOpen()
    return this.membership.runSync?.(toStatement(this.store, statement, undefined))
  }

  /** Always throws. The public type omits this method, but JavaScript callers need a helpful error. */
  transaction(): never {
    throw new HoldfastError('UNSUPPORTED', {
      reason: 'a joined transaction does not support tx.transaction; use a savepoint of your library',
    })
  }

  /** Always throws. The public type omits this method, but JavaScript callers need a helpful error. */
  afterCommit(): never {
    throw new HoldfastError('UNSUPPORTED', {
      reason:
        'a joined transaction does not support afterCommit; run the code after your library has committed',
    })
  }

  /** Never aborts. The signal is not shared between transactions, because listeners would accumulate. */
  get signal(): AbortSignal {
    this.#never ??= new AbortController().signal
    return this.#never
  }
}
