/** Reads the rows of the application's databases while it runs. */
import type { RawClient } from '../../race/postgres/intercept-pg.ts'
import { hasSqlState } from '../../race/refusal.ts'
import { readSqlCatalog, type SqlCatalog } from '../../sql/catalog.ts'
import { type DatabaseState, readDatabaseState, type TableCache } from '../database-state.ts'
import { type DatabaseAddress, databaseName } from '../model.ts'
import type { Session } from '../proxy/session.ts'
import { connectTo } from '../proxy/upstream.ts'

/**
 * The reader closes its connection after this idle time, because a connection keeps tests from dropping or copying
 * their database.
 */
const IDLE_MS = 200
const READ_ATTEMPTS = 4
/** Errors that a retry may fix: a table was locked, or the application dropped it during the read. */
const TRANSIENT = ['55P03', '40P01', '42P01', 'XX000']

export class RowReader {
  readonly #target: DatabaseAddress
  readonly #cache: TableCache = new Map()
  readonly #catalogs = new Map<string | undefined, SqlCatalog>()
  #client: Promise<RawClient> | undefined
  #idle: NodeJS.Timeout | undefined
  #last: Promise<unknown> = Promise.resolve()

  constructor(target: DatabaseAddress) {
    this.#target = target
  }

  /**
   * Reads all rows. Tests often keep their rows in a transaction that they roll back, and only that connection sees
   * them. So if one of the `sessions` has a transaction open, the rows are read through that session.
   */
  read(sessions: readonly Session[]): Promise<DatabaseState> {
    const result = this.#last.then(async () => {
      clearTimeout(this.#idle)
      for (let attempt = 1; ; attempt += 1) {
        try {
          return (await this.#readThrough(sessions)) ?? (await this.#readCommitted())
        } catch (error) {
          await this.close()
          if (attempt === READ_ATTEMPTS || !hasSqlState(error, TRANSIENT)) throw error
        }
      }
    })
    this.#last = result.catch(() => {})
    return result
  }

  async close(): Promise<void> {
    const client = this.#client
    this.#client = undefined
    clearTimeout(this.#idle)
    await client?.then((one) => one.end()).catch(() => {})
  }

  async #readCommitted(): Promise<DatabaseState> {
    this.#client ??= connectTo(this.#target)
    const state = await this.#readWith(await this.#client, false)
    this.#idle = setTimeout(() => this.close(), IDLE_MS)
    return state
  }

  async #readThrough(sessions: readonly Session[]): Promise<DatabaseState | undefined> {
    const name = databaseName(this.#target)
    const open = sessions.find(({ status, target }) => status === 'T' && databaseName(target) === name)
    return open?.borrow(async (query) =>
      open.status === 'T' ? this.#readWith({ query } as unknown as RawClient, true) : undefined,
    )
  }

  async #readWith(client: RawClient, isInTransaction: boolean): Promise<DatabaseState> {
    const state = await readDatabaseState(client, this.#cache, isInTransaction)
    const catalog = this.#catalogs.get(state.schema) ?? (await readSqlCatalog(client))
    this.#catalogs.set(state.schema, catalog)
    return { ...state, catalog }
  }
}
