import { asOwnWork } from '../../core/diagnostics/channels.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { replanned } from '../../store/sql/planner.ts'
import { type Sql, type SqlPart, sql } from '../../store/sql/sql.ts'
import type { BegunTransaction, Store } from '../../store/store.ts'
import type { Count, Redact } from '../model.ts'
import type { ResolvedAdmin } from '../options.ts'

export const COUNT_MAX = 10_000

/** The store and the settings for one read, such as its row limit. */
export interface BoundedReader {
  readonly store: Store
  readonly nowMs: number
  /** The maximum number of rows that a count or a search reads. */
  readonly maxCount: number
  /** The number of rows that one statement may read to count several groups. Default: a few times `maxCount`. */
  readonly maxTotalCount?: number
  readonly redact: Redact | undefined
  /** True if nothing is cut off or withheld because of its size. */
  readonly isExact?: boolean
}

/**
 * Like `Context.read`, for one section of the overview. If the read fails, the overview's warning calls that
 * section `part`, such as `outbox`.
 */
export type ReadPart = <T>(work: (reader: BoundedReader) => Promise<T>, part: string) => Promise<T | null>

export interface Context extends ResolvedAdmin {
  readonly store: Store
  /**
   * Runs `work` in a read-only transaction with a timeout. Returns null if the database was never migrated.
   */
  read<T>(work: (reader: BoundedReader) => Promise<T>): Promise<T | null>
}

export function createContext(store: Store, options: ResolvedAdmin): Context {
  const { redact, statementTimeoutMs } = options
  const limits = {
    readOnly: true,
    isolation: 'read-committed',
    timeoutMs: 5_000 + 2 * statementTimeoutMs,
  } as const
  return {
    ...options,
    store,
    async read(work) {
      let isInstalled = false
      try {
        return await asOwnWork(() =>
          store.transaction(async (tx) => {
            const reader = await readerIn(tx, statementTimeoutMs)
            isInstalled = reader !== null
            return reader && work({ ...reader, store: withoutRepeats(reader.store), redact })
          }, limits),
        )
      } catch (error) {
        if (!isInstalled && isHoldfastError(error, 'SCHEMA_VERSION_MISMATCH')) return null
        throw error
      }
    },
  }
}

/**
 * Returns a store that sends identical reads only once, because the sections of one view often run the same
 * query.
 */
function withoutRepeats(store: Store): Store {
  const answers = new Map<string, readonly unknown[]>()
  const read: Store['read'] = async (statement, values) => {
    if (typeof statement === 'string') return store.read(statement, values)
    const key = statement.parts.map(keyOf).join('')
    const rows = answers.get(key) ?? (await store.read(statement))
    answers.set(key, rows)
    return [...rows] as never[]
  }
  return { ...store, read }
}

function keyOf(part: SqlPart): string {
  if (part.kind === 'text') return part.text
  if (part.kind === 'name') return part.path.join('.')
  return JSON.stringify([part.value], (_, value) => (typeof value === 'bigint' ? String(value) : value))
}

/** Returns a reader that runs in `tx`, or null if the tables are not installed. */
export async function readerIn(tx: BegunTransaction, timeoutMs: number): Promise<BoundedReader | null> {
  const { store } = tx
  const [row] = await tx.query<{ now_ms: unknown }>(
    sql`select ${store.dialect.nowMs} as now_ms${settings(store, timeoutMs)} from ${store.table('schema')}`,
  )
  if (row === undefined) return null
  return { store: storeIn(tx), nowMs: Number(row.now_ms), maxCount: COUNT_MAX, redact: undefined }
}

/**
 * Sets the statement timeout and forces plain index scans on PostgreSQL. During an incident, table statistics
 * are often out of date, and other query plans might read the whole table despite a LIMIT. SQLite has no
 * statement timeout, so its queries are bounded only by their row limits.
 */
function settings({ dialect }: Store, timeoutMs: number): Sql {
  if (dialect.name !== 'postgres') return sql``
  return sql`,
    set_config('statement_timeout', ${String(Math.ceil(timeoutMs))}, true),
    set_config('enable_seqscan', 'off', true),
    set_config('enable_bitmapscan', 'off', true),
    set_config('enable_sort', 'off', true),
    set_config('max_parallel_workers_per_gather', '0', true),
    set_config('work_mem', '16MB', true)`
}

/**
 * Returns a store that runs its reads and transactions inside `tx`. Functions that expect a `Store` then
 * share the timeout and the row locks of `tx`.
 */
export function storeIn(tx: BegunTransaction): Store {
  const query: Store['query'] = (statement, values) =>
    tx.query(typeof statement === 'string' ? statement : replanned(statement), values)
  return { ...tx.store, transaction: (work) => work(tx, 1), read: query, query }
}

/** Returns a reader without a row limit or redaction. The command line uses it for exact counts. */
export async function exactReader(store: Store): Promise<BoundedReader> {
  const [row] = await store.read<{ now_ms: unknown }>(sql`select ${store.dialect.nowMs} as now_ms`)
  return { store, nowMs: Number(row?.now_ms), maxCount: 2 ** 31 - 2, redact: undefined, isExact: true }
}

const cappedReaders = new WeakMap<BoundedReader, BoundedReader>()

/**
 * Returns a reader whose counts stop at a row limit, even if `reader` is exact. Use it for work items,
 * because a healthy store can have millions of them waiting.
 */
export function withCappedCounts(reader: BoundedReader): BoundedReader {
  if (!reader.isExact) return reader
  const limited = cappedReaders.get(reader) ?? { ...reader, isExact: false, maxCount: COUNT_MAX }
  cappedReaders.set(reader, limited)
  return limited
}

export function capped(found: number, max: number): Count {
  return { value: Math.min(found, max), isCapped: found > max }
}

export async function countRows({ store, maxCount }: BoundedReader, select: Sql): Promise<Count> {
  const [row] = await store.read<{ n: unknown }>(
    sql`select count(*) as n from (${select} limit ${maxCount + 1}) as counted`,
  )
  return capped(Number(row?.n), maxCount)
}

export function allOf(...conditions: readonly (Sql | false | undefined)[]): Sql {
  return sql.join([sql`1 = 1`, ...conditions.flatMap((condition) => condition || [])], ' and ')
}

export function unionOf(selects: readonly Sql[]): Sql {
  return sql.join(
    selects.map((select) => sql`select * from (${select}) as part`),
    ' union all ',
  )
}

/**
 * Makes PostgreSQL compare the text, and change its case, byte by byte. That is several times faster, and
 * matches the behavior of SQLite.
 */
export function bytewise({ dialect }: Store, text: Sql): Sql {
  return dialect.name === 'postgres' ? sql`((${text}) collate "C")` : text
}

export function numberOrNull(value: unknown): number | null {
  return value === null ? null : Number(value)
}
