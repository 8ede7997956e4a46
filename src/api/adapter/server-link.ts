import { checkArguments } from '../../core/validation/arguments.ts'
import type { Statements } from '../../store/engine/engine.ts'
import { cancelStatement } from '../../store/postgres/postgres-cancel.ts'
import type { PgClientLike, PgPoolLike } from '../../store/postgres/postgres-client.ts'
import { RUNNING_DATABASE } from '../../store/sql/server-changes.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { URGENT } from '../../store/transaction/transaction-options.ts'
import { isClientOf } from './begin-settings.ts'
import { type WatchedTransaction, watchReplies } from './reply-watch.ts'

/** A setting that lasts exactly as long as the transaction. */
export const MARK = "set_config('holdfast.transaction', 'open', true) as mark"
export const READ_MARK = "select current_setting('holdfast.transaction', true) as mark"

export interface Identified {
  /** Cancels the running statement of this transaction, and never of a later one. */
  cancel(): Promise<unknown>
  /** The transaction as the connection's replies show it. If undefined, Holdfast checks the `MARK` setting instead. */
  readonly watched: WatchedTransaction | undefined
  /** The transaction's database, if it is not known to be that of the pool. Pass it to `verify`. */
  readonly unverified?: string
}

/**
 * Identifies a library's transactions on the server, so that their statements can be cancelled through the pool, and
 * checks that the pool leads to the same database. That check needs a connection of the pool, so make it while no
 * transaction is open: behind a pooler, transactions could hold all server connections, and wait for each other.
 */
export class ServerLink {
  readonly #store: Store
  readonly #pool: PgPoolLike
  /** The clients that are known to be connected to the pool's database. */
  readonly #clients = new WeakSet<object>()
  /** The pool's database when it was last asked. The value changes with each restart or failover. */
  #database: unknown
  #preparing: Promise<unknown> | undefined

  constructor(store: Store, pool: PgPoolLike) {
    this.#pool = pool
    this.#store = store
  }

  get knowsDatabase(): boolean {
    return this.#database !== undefined
  }

  /** Asks the pool for its database. Concurrent callers share the question. */
  async prepare(): Promise<void> {
    this.#preparing ??= this.#askPool().finally(() => {
      this.#preparing = undefined
    })
    await this.#preparing
  }

  /** @throws CONFIG_INVALID if the pool is connected to another database than `place` */
  async verify(place: string): Promise<void> {
    if (place === this.#database) return
    checkArguments(
      'holdfast',
      place === (await this.#askPool()) ||
        'the pool option is connected to another database than your library',
    )
  }

  /**
   * Identifies a client's transaction without sending a statement. Returns undefined if there is no client,
   * or if this is its first transaction.
   */
  recognize(client: PgClientLike | undefined): Identified | undefined {
    const watched = client && this.#clients.has(client) && watchReplies(client)?.()
    if (!watched) return undefined
    return {
      watched,
      cancel: async () => watched.end ?? (watched.canCommit() || cancelStatement(client, this.#pool)),
    }
  }

  /**
   * Identifies a transaction on the server with one statement, which also selects the columns `settings`. If the library
   * hides its `client`, `begunOn` has the clients on which Holdfast has seen its BEGIN.
   */
  async identify(
    transaction: Statements,
    client: PgClientLike | undefined,
    settings: string,
    begunOn: Iterable<unknown>,
  ): Promise<Identified> {
    const find = watchReplies(client)
    const { rows } = await transaction.run({
      text: `
        select
          pg_backend_pid()::text as pid,
          extract(epoch from now())::text as began,
          ${RUNNING_DATABASE} as place,
          ${settings}`,
      values: [],
      prepare: false,
    })
    const { pid, began, place } = rows[0] as { pid: string; began: string; place: string }
    const isOfPool = (client ? [client] : [...begunOn]).some((one) => isClientOf(this.#pool, one))
    const isVerified = isOfPool || place === this.#database
    if (client && find && isVerified) this.#clients.add(client)
    const cancel = () =>
      this.#store.autocommit(
        sql`
          select pg_cancel_backend(pid)
          from pg_stat_activity
          where pid = ${pid}
            and extract(epoch from xact_start)::text = ${began}`,
        URGENT,
      )
    // Prefer the cancel request of a recognized client, which needs no free connection.
    return this.recognize(client) ?? { cancel, watched: find?.(), ...(!isVerified && { unverified: place }) }
  }

  async #askPool(): Promise<unknown> {
    const limits = { urgent: true, readOnly: true }
    const [own] = await this.#store.autocommit(sql`select ${sql.raw(RUNNING_DATABASE)} as place`, limits)
    this.#database = own?.place
    return own?.place
  }
}
