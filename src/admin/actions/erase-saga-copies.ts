/** Finds what is stored under a saga's id outside its own rows: its messages, and the results that participants keep. */
import { COMPENSATED_MARK } from '../../participant/result-encoding.ts'
import { ERASED_RESULT } from '../../primitives/idempotency/record-key.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { columns } from '../../work/rows/columns.ts'
import { parseIdentity } from '../../work/rows/rows.ts'
import { MESSAGE_HEADERS } from '../../work/saga/message-step.ts'
import { participantScopes } from '../search/recorded-steps.ts'
import { findMessages, type StoredMessage } from './erase-messages.ts'

const INDEXED_LENGTH = 200

/** Finds the commands and replies of all incarnations of these items. */
export async function messagesOf(tx: Transaction, ids: readonly string[]): Promise<StoredMessage[]> {
  if (ids.length === 0) return []
  const wanted = new Set(ids)
  const messages = await findMessages(tx, mayBeOfSagas(tx.store, ids))
  return messages.filter(({ workId }) => wanted.has(workId ?? ''))
}

/**
 * Repeats the expressions of the indexes `*_saga`. They drop all spaces, because other languages put some into their
 * JSON, and keep the header's value up to the first `~`. Different ids can therefore match.
 */
export function mayBeOfSagas({ dialect }: Store, ids: readonly string[]): Sql {
  const isPostgres = dialect.name === 'postgres'
  const find = isPostgres ? 'strpos' : 'instr'
  const [headers, start] = ["replace(headers, ' ', '')", `"${MESSAGE_HEADERS.saga}":"`]
  const value = `substr(${headers}, ${find}(${headers}, '${start}') + ${start.length}, ${INDEXED_LENGTH})`
  const id = isPostgres
    ? `split_part(${value}, '~', 1)`
    : `substr(${value}, 1, instr(${value} || '~', '~') - 1)`
  const indexed = ids.map((one) =>
    [...JSON.stringify(one).slice(1, -1).replace(/ |~.*/gs, '')].slice(0, INDEXED_LENGTH).join(''),
  )
  const hasHeader = sql.raw(`${find}(headers, '${MESSAGE_HEADERS.saga}') > 0`)
  return sql`${hasHeader} and ${dialect.isOneOf(sql.raw(id), 'text', indexed)}`
}

const HAS_STEP_RESULT = sql`result not in (${COMPENSATED_MARK}, ${ERASED_RESULT})`

interface Barrier {
  readonly scope: string
  readonly id: string
}

/** Finds the records with a step's result. Their `id` is an item's id, with or without `~` and its incarnation. */
export async function barriersOf(tx: Transaction, ids: readonly string[]): Promise<Barrier[]> {
  const { table, dialect } = tx.store
  const wanted = new Set(ids)
  const given = dialect.rowsAs(
    'g',
    columns('id'),
    ids.map((id) => [id]),
  )
  const found: Barrier[] = []
  for (const { found: scope } of await tx.query<{ found: string }>(participantScopes(tx.store)))
    for (const isOfItem of [sql`r.id = g.id`, sql`r.id > g.id || '~' and r.id < g.id || '~~'`]) {
      const matches = sql`r.scope = ${scope} and ${isOfItem} and ${HAS_STEP_RESULT}`
      const records = sql`${table('idempotency_record')} as r`
      // OFFSET keeps PostgreSQL from reading the whole scope for a join.
      const joined = dialect.lateral
        ? sql`lateral (select r.scope, r.id from ${records} where ${matches} offset 0) as r`
        : sql`${records} on ${matches}`
      const rows = await tx.query<Barrier>(
        sql`select distinct r.scope, r.id from ${given} cross join ${joined}`,
      )
      for (const row of rows) if (wanted.has(parseIdentity(row.id)?.id ?? row.id)) found.push(row)
    }
  return found
}

export async function eraseBarriers(tx: Transaction, ids: readonly string[]): Promise<void> {
  for (const { scope, id } of await barriersOf(tx, ids))
    await tx.execute(sql`
      update ${tx.store.table('idempotency_record')}
      set result = ${ERASED_RESULT}
      where scope = ${scope} and id = ${id} and ${HAS_STEP_RESULT}`)
}
