import type { Membership, StatementResult } from '../engine/engine.ts'
import type { Rerun } from '../rerun.ts'
import type { Sql } from '../sql/sql.ts'
import type { JoinedTransaction, Store } from '../store.ts'
import { Scope } from './scope.ts'
import { toStatement } from './to-statement.ts'

/** The `tx` that a Holdfast function uses inside the transaction of a library, such as Kysely. */
export class JoinedScope extends Scope implements JoinedTransaction {
  readonly joined = true
  readonly membership: Membership
  #never: AbortSignal | undefined

  constructor(store: Store, membership: Membership) {
    super(store, membership.statements)
    this.membership = membership
  }

  get rerun(): Rerun | undefined {
    return this.membership.rerun
  }

  get isSync(): boolean {
    return this.membership.runSync !== undefined
  }

  override doom(cause: unknown): void {
    super.doom(cause)
    this.membership.doom(cause)
  }

  /** Runs the statement synchronously. If the driver is asynchronous, runs nothing and returns undefined. */
  tryRunSync(statement: Sql): StatementResult | undefined {
    this.assertOpen()
    return this.membership.runSync?.(toStatement(this.store, statement, undefined))
  }

  /** Never aborts. The signal is not shared between transactions, because listeners would accumulate. */
  get signal(): AbortSignal {
    this.#never ??= new AbortController().signal
    return this.#never
  }
}
