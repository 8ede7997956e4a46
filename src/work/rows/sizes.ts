/** The limits that keep large values, each within its own limit, from adding up to more than a worker's memory. */
import { HoldfastError } from '../../core/errors/errors.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'

/** A read of many items' values ends with the row that brings them to this size. */
const READ_BYTES_MAX = 2 * 1024 * 1024

/** The limit for the results of one saga's calls, and again for its signals. Each replay loads all of them. */
export const SAGA_MIB_MAX = 32
export const SAGA_BYTES_MAX = SAGA_MIB_MAX * 1024 * 1024

/** A claim loads no further large journal once it has this much. */
export const JOURNALS_BYTES_MAX = 8 * 1024 * 1024
export const SMALL_JOURNAL_BYTES = 64 * 1024

/** Returns the size of the results and signals that a replay of `item` loads. */
export function journalBytesOf({ table }: Store, item: Sql): Sql {
  return sql`(
    select coalesce(sum(octet_length(c.result)), 0)
    from ${table('work_call')} as c
    where c.incarnation = ${item}.incarnation
      and c.kind <> 'job-transaction'
  ) + (
    select coalesce(sum(octet_length(e.payload)), 0)
    from ${table('work_signal')} as e
    where e.incarnation = ${item}.incarnation
  )`
}

/** Smaller signals are not counted, so sending one does not read the saga's other signals. */
const LARGE_SIGNAL_BYTES = 1_024

/**
 * Returns the rows of `query` by their `number`, up to `READ_BYTES_MAX` of the column `value`. That includes at least the
 * first row. The columns are named, because a statement with `*` is not prepared.
 */
export function withinReadBudget(query: Sql, columns: Sql, value: string): Sql {
  const before = sql`order by number rows between unbounded preceding and 1 preceding`
  return sql`
    select ${columns}
    from (
      select ${columns}, sum(octet_length(${sql.ident(value)})) over (${before}) as bytes_before
      from (${query}) as oldest
    ) as sized
    where coalesce(bytes_before, 0) < ${sql.raw(String(READ_BYTES_MAX))}
    order by number`
}

/** True if `withinReadBudget` may have left rows out after these values. */
export function fillsReadBudget(values: readonly (string | null)[]): boolean {
  return values.reduce((sum, value) => sum + Buffer.byteLength(value ?? ''), 0) >= READ_BYTES_MAX
}

/**
 * Returns the condition that this payload would take the signals of a row of `work` past their limit, or undefined if it is
 * too small to count. A saga that is already past the limit is exempt, because it may need the signal to finish.
 */
export function overfillsMailbox({ table }: Store, payload: string | null): Sql | undefined {
  const bytes = Buffer.byteLength(payload ?? '')
  if (bytes < LARGE_SIGNAL_BYTES) return undefined
  return sql`(
    select coalesce(sum(octet_length(e.payload)), 0)
    from ${table('work_signal')} as e
    where e.incarnation = ${table('work')}.incarnation
      and octet_length(e.payload) >= ${sql.raw(String(LARGE_SIGNAL_BYTES))}
      and e.name not like '/%'
      and e.name not like 'reply:%'
  ) between ${BigInt(SAGA_BYTES_MAX - bytes + 1)} and ${BigInt(SAGA_BYTES_MAX)}`
}

export function mailboxIsFull(): HoldfastError {
  const message = `the saga's signals would have more than ${SAGA_MIB_MAX} MiB together`
  return new HoldfastError('PAYLOAD_INVALID', {
    subject: 'signal',
    issues: [{ path: '$', message }],
    remedy: 'store the data in a table, and send its id',
  })
}
