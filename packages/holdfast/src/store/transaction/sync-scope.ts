import { HoldfastError } from '../../core/errors/errors.ts'
import type { SyncMembership } from '../engine/engine.ts'
import type { Sql, SqlValue } from '../sql/sql.ts'
import type { Row, Store, SyncTransaction } from '../store.ts'
import { toStatement } from './to-statement.ts'

/** The `tx` that `store.joinSync` passes to its callback. */
export class SyncScope implements SyncTransaction {
  readonly joined = 'sync'
  readonly store: Store
  readonly membership: SyncMembership
  #ended = false

  constructor(store: Store, membership: SyncMembership) {
    this.store = store
    this.membership = membership
  }

  querySync<R extends object = Row>(statement: Sql | string, values?: readonly SqlValue[]): R[] {
    return this.#run(statement, values).rows as R[]
  }

  executeSync(statement: Sql | string, values?: readonly SqlValue[]): number {
    return this.#run(statement, values).changes
  }

  end(): void {
    this.#ended = true
  }

  #run(statement: Sql | string, values?: readonly SqlValue[]): { rows: Row[]; changes: number } {
    if (this.#ended)
      throw new HoldfastError('TRANSACTION_STATE', {
        reason: 'the transaction has ended; its `tx` can no longer be used',
      })
    return this.membership.runSync(toStatement(this.store, statement, values))
  }
}
