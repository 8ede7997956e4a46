/**
 * A job or a step can erase the subject that it belongs to. It cannot finish before the erasure does, and neither can the
 * sagas above it, so the erasure keeps their data without waiting for them.
 */
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { runningStep } from '../../work/attempts/single-attempt.ts'

export interface Caller {
  /** The ids of the calling work and of its ancestors. Empty if the caller is no work of this store. */
  readonly lineage: readonly string[]
  /** The scope and the key of each `once` that this attempt has called, and that its retry would call again. */
  readonly onceCalls: readonly (readonly [scope: string, key: string])[]
}

/** Call this in the application's async context. The result reads the caller's ancestors in `tx`. */
export function noteCaller(): (tx: Transaction) => Promise<Caller> {
  const attempt = runningStep.get()
  if (attempt === undefined || attempt.hasEnded) return async () => ({ lineage: [], onceCalls: [] })
  const onceCalls = [...(attempt.onceCalls?.values() ?? [])]
    .flatMap((calls) => [...calls.keys()])
    .map((name) => name.split('\0') as [string, string])
  return async (tx) => ({
    lineage: await readLineage(tx, attempt.workId, attempt.run.row.incarnation),
    onceCalls,
  })
}

/** The incarnation tells the caller from work with the same id in another store. */
async function readLineage(tx: Transaction, id: string, incarnation: number): Promise<string[]> {
  const work = tx.store.table('work')
  const rows = await tx.query<{ id: string }>(sql`
    with recursive above as (
      select id, parent_id, parent_incarnation
      from ${work}
      where id = ${id}
        and incarnation = ${incarnation}
      union
      select p.id, p.parent_id, p.parent_incarnation
      from above
      join ${work} as p on p.id = above.parent_id and p.incarnation = above.parent_incarnation
    )
    select id
    from above`)
  return rows.map((row) => row.id)
}
