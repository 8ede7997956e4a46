/**
 * Links the result of a `once` to the job or saga whose idempotency key it has used, so that erasing that work finds it.
 * The link is a second idempotency record, which expires with the first. Its `id` is the work's, and its `result` is
 * the JSON array of the first record's `id` and `phase`.
 */
import { createHash } from 'node:crypto'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { BegunTransaction, Transaction } from '../../store/store.ts'
import { ERASED_RESULT, ONCE_SCOPES } from './record-key.ts'

const LINK_SCOPE = 'once-of-work'

interface OnceRecord {
  readonly id: string
  readonly phase: string
  readonly retentionMs: number
}

export function linkToWork(
  tx: BegunTransaction,
  workId: string,
  { id, phase, retentionMs }: OnceRecord,
): void {
  const target = JSON.stringify([id, phase])
  const hash = createHash('sha256').update(target).digest('base64url')
  const insert = async () => sql`
    insert into ${tx.store.table('idempotency_record')} (scope, id, phase, epoch, recorded_at_ms, retention_ms, result)
    values (${LINK_SCOPE}, ${workId}, ${hash}, 0, ${tx.store.dialect.nowMs}, ${BigInt(retentionMs)}, ${target})
    on conflict (scope, id, phase) do update
    set recorded_at_ms = excluded.recorded_at_ms, retention_ms = excluded.retention_ms`
  tx.beforeCommit(Object.assign(insert, { queuedBy: 'once' }), undefined)
}

/** Returns the `id` and `phase` of each record that is linked to one of these work items. */
export async function findResultsOfWork(
  tx: Transaction,
  workIds: readonly string[],
): Promise<[id: string, phase: string][]> {
  const links = await tx.query<{ result: string }>(
    sql`select result from ${tx.store.table('idempotency_record')} where ${isLinkOf(tx, workIds)}`,
  )
  return links.map(({ result }) => JSON.parse(result))
}

/** Returns the ids of the work items that have a linked result in this scope of `once`. */
export async function findWorkOfScope(tx: Transaction, phase: string): Promise<string[]> {
  const ending = `,${JSON.stringify(phase)}]`
  const links = await tx.query<{ id: string }>(sql`
    select distinct id
    from ${tx.store.table('idempotency_record')}
    where scope = ${LINK_SCOPE}
      and substr(result, length(result) - length(${ending}) + 1) = ${ending}`)
  return links.map(({ id }) => id)
}

export async function eraseResultsOfWork(tx: Transaction, workIds: readonly string[]): Promise<void> {
  const records = tx.store.table('idempotency_record')
  for (const [id, phase] of await findResultsOfWork(tx, workIds))
    await tx.execute(sql`
      update ${records}
      set result = ${ERASED_RESULT}
      where scope = ${ONCE_SCOPES.server} and id = ${id} and phase = ${phase}`)
  await tx.execute(sql`delete from ${records} where ${isLinkOf(tx, workIds)}`)
}

function isLinkOf({ store }: Transaction, workIds: readonly string[]): Sql {
  return sql`scope = ${LINK_SCOPE} and ${store.dialect.isOneOf(sql.ident('id'), 'text', workIds)}`
}
