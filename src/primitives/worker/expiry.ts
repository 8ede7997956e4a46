/**
 * Deletes rows whose stored lifetime has ended. The options of the process that runs the cleanup do not
 * affect which rows expire.
 */
import { byIndex, replanned } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'

/** The maximum number of rows that one transaction deletes. */
export const EXPIRY_BATCH = 1_000

/**
 * One in this many passes ignores the floor and reads from the beginning. With the default interval, that is
 * every ten minutes.
 */
const PASSES_PER_FULL_READ = 60
/**
 * The floor lags by this much, so that it does not skip rows that had already expired when they were
 * committed.
 */
const FLOOR_MARGIN_MS = 10_000

/** Describes the expired rows of a table. One index must serve `where` and `order`, so that no other row is read. */
export interface Expiry {
  readonly table: string
  /** The columns of the primary key. */
  readonly key: string
  where?(nowMs: Sql, store: Store): Sql
  readonly order: string
  /** If this is set, `order` is a time, and a row expires this long after it. */
  readonly afterMs?: number
  /** Replaces the current time. Nothing expires while it is null. */
  clock?(store: Store): Sql
  /** Replaces the DELETE, and returns the number of rows. `rows` is the text after FROM, with the alias `expired`. */
  remove?(tx: Transaction, rows: Sql): Promise<number>
}

/** Describes a table whose expired rows no single statement can select. */
export interface Sweep {
  /** The text after FROM that finds a row if `sweep` may have work. */
  candidates(store: Store): Sql
  /** Deletes one batch, and returns true if more rows are left. */
  sweep(store: Store, signal: AbortSignal | undefined): Promise<boolean>
}

/**
 * While an old snapshot is open, PostgreSQL keeps deleted rows at the beginning of each index. A pass therefore
 * starts at a *floor*: the time before which the previous pass has seen no row. The floor is only a hint. A late
 * commit or a restore can put a row below it, and that row lasts until the next full read.
 */
export class Cleanup {
  readonly #store: Store
  readonly #kinds: readonly (Expiry | Sweep)[]
  readonly #floors = new Map<Expiry, number>()
  #passes = 0

  constructor(store: Store, kinds: readonly (Expiry | Sweep)[]) {
    this.#store = store
    this.#kinds = kinds
  }

  /**
   * Deletes one batch of each kind of expired row, and returns true if a batch was full. Needs one read if
   * nothing has expired.
   * `heldMs` is added to each `afterMs`.
   * @throws the first error, but only after all other tables have been cleaned up
   */
  async run(signal?: AbortSignal, heldMs = 0): Promise<boolean> {
    const errors: unknown[] = []
    let hasMore = false
    for (const kind of await this.#findDue(heldMs)) {
      const isFull = await this.#deleteBatch(kind, heldMs, signal).catch(
        (error: unknown) => void errors.push(error),
      )
      hasMore ||= isFull === true
    }
    if (hasMore) return true
    if (++this.#passes % PASSES_PER_FULL_READ === 0) this.#floors.clear()
    if (errors.length > 0) throw errors[0]
    return false
  }

  async #deleteBatch(
    kind: Expiry | Sweep,
    heldMs: number,
    signal: AbortSignal | undefined,
  ): Promise<boolean> {
    const store = this.#store
    if ('sweep' in kind) return kind.sweep(store, signal)
    // Processes that clean up concurrently skip each other's rows.
    const rows = sql`
      ${this.#expired(kind, heldMs)}
      limit ${EXPIRY_BATCH}
      ${store.dialect.forUpdate({ skipLocked: true })}`
    const remove = (tx: Transaction) => kind.remove?.(tx, rows) ?? deleteRows(tx, kind, rows)
    return (await store.transaction(remove, { isolation: 'read-committed', signal })) === EXPIRY_BATCH
  }

  /** Returns the cleanups that have rows to delete, and advances the floors. */
  async #findDue(heldMs: number): Promise<(Expiry | Sweep)[]> {
    const store = this.#store
    const probes = this.#kinds.map((kind, i) => {
      const due = sql.ident(`due${i}`)
      const now = sql.ident(`now${i}`)
      if ('sweep' in kind) return sql`(select 1 from ${kind.candidates(store)} limit 1) as ${due}`
      return sql`
        (select ${sql.raw(kind.order)} from ${this.#expired(kind, heldMs)} limit 1) as ${due},
        ${kind.clock?.(store) ?? store.dialect.nowMs} as ${now}`
    })
    const [row = {}] = await store.read(byIndex(sql`select ${sql.join(probes)}`))
    for (const [i, kind] of this.#kinds.entries()) {
      if ('sweep' in kind || kind.afterMs === undefined || store.dialect.name !== 'postgres') continue
      const highestMs = Number(row[`now${i}`]) - kind.afterMs - heldMs - FLOOR_MARGIN_MS
      this.#floors.set(kind, Math.min(highestMs, Number(row[`due${i}`] ?? highestMs)))
    }
    return this.#kinds.filter((_, i) => row[`due${i}`] !== null)
  }

  #expired(kind: Expiry, heldMs: number): Sql {
    const store = this.#store
    const order = sql.raw(kind.order)
    const floorMs = this.#floors.get(kind)
    // The subquery reads the clock once, so that the index can be used. `+ 0` removes the type affinity that
    // a CAST has in SQLite, which would otherwise scan an expression index instead of searching it.
    const nowMs = sql`(select ${kind.clock?.(store) ?? store.dialect.nowMs} + 0)`
    const conditions = kind.where === undefined ? [] : [kind.where(nowMs, store)]
    if (kind.afterMs !== undefined) conditions.push(sql`${order} < ${nowMs} - ${kind.afterMs + heldMs}`)
    // Use a row comparison, because the planner assumes that a plain range matches few rows, and would read
    // and sort the whole backlog for each batch.
    if (floorMs !== undefined) conditions.push(sql`(${order}, 0) >= (${floorMs}, 0)`)
    return sql`${store.table(kind.table)} as expired where ${sql.join(conditions, ' and ')} order by ${order}`
  }
}

/** Deletes by `ctid` on PostgreSQL, because a join on the key could scan the table. */
function deleteRows(tx: Transaction, { table, key }: Expiry, rows: Sql): Promise<number> {
  const isSelected =
    tx.store.dialect.name === 'postgres'
      ? sql`ctid = any(array(select ctid from ${rows}))`
      : sql`(${sql.raw(key)}) in (select ${sql.raw(key)} from ${rows})`
  return tx.execute(replanned(sql`delete from ${tx.store.table(table)} where ${isSelected}`))
}
