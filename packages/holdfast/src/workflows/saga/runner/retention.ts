import type { Life } from '../../../primitives/worker/background.ts'
import { every } from '../../../primitives/worker/every.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { BegunTransaction, Store } from '../../../store/store.ts'
import type { AnySaga } from '../definition.ts'
import type { Barriers } from '../execution/barriers.ts'

const EVERY_MS = 60_000
const BATCH = 1_000

/** The minimum time for which barrier rows are kept. The barrier needs them to reject late attempts. */
const PARTICIPANT_MS = 30 * 86_400_000

interface SagaRetentionOptions {
  readonly sagas: readonly AnySaga[]
  readonly barriers: Barriers
  readonly keepMs: number
}

/** Periodically deletes sagas that ended more than `keepMs` ago. Also prunes old barrier rows. */
export function deleteOldSagas(life: Life, store: Store, options: SagaRetentionOptions): Promise<void> {
  const { sagas, barriers, keepMs } = options
  const names = sagas.map(({ name }) => name)
  return every(life, { name: 'delete old sagas', intervalMs: EVERY_MS, isDelayed: true }, async (signal) => {
    await purgeEnded(store, { olderThanMs: keepMs, names, signal })
    await pruneBarriers(store, barriers, { olderThanMs: Math.max(keepMs, PARTICIPANT_MS), signal })
  })
}

/**
 * Deletes old barrier rows. Adds the age of the oldest unfinished saga to `olderThanMs`, because unfinished
 * sagas still need their rows. Without its row, a step would not be compensated.
 */
export async function pruneBarriers(
  store: Store,
  barriers: Barriers,
  { olderThanMs, signal }: { readonly olderThanMs: number; readonly signal: AbortSignal },
): Promise<void> {
  if (barriers.isEmpty) return
  // Walks the index `saga_status`, with one lookup per status and name.
  const next = (column: string, where: Sql) =>
    sql`(select ${sql.ident(column)} from ${store.table('saga')} where status is not null and ${where} order by ${sql.ident(column)} limit 1)`
  const [oldest] = await store.read<{ age_ms: unknown }>(
    sql`with recursive statuses as (select ${next('status', sql`1 = 1`)} as status
        union all select ${next('status', sql`status > g.status`)} from statuses as g where g.status is not null),
      names as (select g.status, ${next('name', sql`status = g.status`)} as name from statuses as g where g.status like '%/%'
        union all select g.status, ${next('name', sql`status = g.status and name > g.name`)} from names as g where g.name is not null)
      select ${store.dialect.nowMs} - min(${next('started_at_ms', sql`status = g.status and name = g.name`)}) as age_ms from names as g`,
  )
  await barriers.prune({ olderThanMs: olderThanMs + Math.max(0, Number(oldest?.age_ms ?? 0)), signal })
}

export async function purgeEnded(
  store: Store,
  { olderThanMs, names, signal }: { olderThanMs: number; names?: readonly string[]; signal?: AbortSignal },
): Promise<number> {
  let removed = 0
  for (;;) {
    signal?.throwIfAborted()
    const count = await store.transaction(
      async (tx) => {
        const { dialect } = store
        const ofNames =
          names === undefined ? sql`` : sql` and ${dialect.isOneOf(sql.ident('name'), 'text', names)}`
        const rows = await tx.query<EndedSaga>(
          sql`select id, incarnation from ${store.table('saga')} as ended where ended_at_ms < (select ${dialect.nowMs} - ${Math.floor(olderThanMs)})
            and ${isDeletableSaga(store)}${ofNames} order by ended_at_ms limit ${BATCH}`,
        )
        await removeSagas(tx, rows)
        return rows.length
      },
      { isolation: 'read-committed', ...(signal && { signal }) },
    )
    removed += count
    if (count < BATCH) return removed
  }
}

/** An SQL condition that excludes the descendants of unfinished sagas, which may still compensate them. */
export function isDeletableSaga({ table }: Store, ended = sql`ended`): Sql {
  return sql`(${ended}.parent_id is null or not exists (with recursive above as (
      select parent_id, ended_at_ms from ${table('saga')} where id = ${ended}.parent_id
      union select p.parent_id, p.ended_at_ms from above join ${table('saga')} as p on p.id = above.parent_id
    ) select 1 from above where ended_at_ms is null))`
}

export interface EndedSaga {
  readonly id: string
  readonly incarnation: unknown
}

export async function removeSagas(tx: BegunTransaction, sagas: readonly EndedSaga[]): Promise<void> {
  if (sagas.length === 0) return
  const { isOneOf } = tx.store.dialect
  const { table } = tx.store
  const ids = sagas.map(({ id }) => id)
  const incarnations = sagas.map(({ incarnation }) => Number(incarnation))
  await tx.execute(
    sql`delete from ${table('saga_call')} where ${isOneOf(sql.ident('incarnation'), 'bigint', incarnations)}`,
  )
  await tx.execute(
    sql`delete from ${table('saga_signal')} where ${isOneOf(sql.ident('incarnation'), 'bigint', incarnations)}`,
  )
  await tx.execute(sql`delete from ${table('saga')} where ${isOneOf(sql.ident('id'), 'text', ids)}`)
}
