import type { Life } from '../../../primitives/worker/background.ts'
import { every } from '../../../primitives/worker/every.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { OwnTransaction, Store } from '../../../store/store.ts'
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
  const [oldest] = await store.read<{ age_ms: unknown }>(
    sql`select ${store.dialect.nowMs} - min(started_at_ms) as age_ms from ${store.table('saga')} where ended_at_ms is null`,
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
          sql`select id, incarnation from ${store.table('saga')} as ended where ended_at_ms < ${dialect.nowMs} - ${Math.floor(olderThanMs)}
            and ${isDeletableSaga(store)}${ofNames} limit ${BATCH}`,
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

/** An SQL condition that excludes children of unfinished sagas, because the parent may need their result. */
export function isDeletableSaga(store: Store, ended = sql`ended`): Sql {
  return sql`not exists (select 1 from ${store.table('saga')} as parent
    where parent.id = ${ended}.parent_id and parent.ended_at_ms is null)`
}

export interface EndedSaga {
  readonly id: string
  readonly incarnation: unknown
}

export async function removeSagas(tx: OwnTransaction, sagas: readonly EndedSaga[]): Promise<void> {
  if (sagas.length === 0) return
  const { isOneOf } = tx.store.dialect
  const { table } = tx.store
  const ids = sagas.map(({ id }) => id)
  const incarnations = sagas.map(({ incarnation }) => Number(incarnation))
  await tx.execute(
    sql`delete from ${table('saga_call')} where ${isOneOf(sql.ident('incarnation'), 'bigint', incarnations)}`,
  )
  await tx.execute(
    sql`delete from ${table('saga_signal')} where ${isOneOf(sql.ident('saga_id'), 'text', ids)}`,
  )
  await tx.execute(sql`delete from ${table('saga')} where ${isOneOf(sql.ident('id'), 'text', ids)}`)
}
