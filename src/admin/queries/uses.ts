/**
 * Finds out which features, such as sagas or locks, a store has used, so that the studio and `status` can
 * leave out the others.
 */
import { isHoldfastError } from '../../core/errors/errors.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { Overview } from '../model.ts'
import { TYPE } from './work-types.ts'

type Uses = Pick<Overview, 'usesSagas' | 'usesMessages' | 'usesLocks' | 'usesTwoPhase' | 'usesReplicas'>

/**
 * For each feature, the tables whose rows show that it was used, with an optional condition on the alias `s`.
 * Small tables come first.
 */
const EVIDENCE: Readonly<Record<keyof Uses, readonly (readonly [table: string, condition?: Sql])[]>> = {
  usesSagas: [['work_runner', sql`owner = '' and ${TYPE} = 'saga'`]],
  usesMessages: [
    ['queue_head', sql`next_offset > 0 or broker is not null`],
    ['consumer'],
    ['queue_group'],
    ['dead_letter'],
    ['inbox_parked'],
    ['outbox_parked'],
    ['outbox_later'],
    ['outbox'],
  ],
  usesLocks: [['lock'], ['fence']],
  usesTwoPhase: [['two_phase_log'], ['two_phase_receipt'], ['two_phase_pruned']],
  usesReplicas: [['replica_member'], ['replica_record']],
}

export async function readUses(store: Store): Promise<Uses> {
  const columns = Object.values(EVIDENCE).map((places, i) => {
    const found = places.map(
      ([table, condition = sql`1 = 1`]) =>
        sql`exists (select 1 from ${store.table(table)} as s where ${condition})`,
    )
    return sql`case when ${sql.join(found, ' or ')} then 1 else 0 end as ${sql.raw(`use_${i}`)}`
  })
  const [row] = await store.read<Record<string, unknown>>(sql`select ${sql.join(columns)}`)
  return usesOf((i) => Number(row?.[`use_${i}`]) === 1)
}

/**
 * Treats every feature as used if a table is missing or unreadable, so that no page is hidden. Other queries
 * report the problem with that table.
 */
export async function usesOrAll(reading: Promise<Uses | null>): Promise<Uses> {
  const uses = await reading.catch((error: unknown) => {
    if (!isHoldfastError(error) || error.code === 'STORE_UNAVAILABLE') throw error
    return null
  })
  return uses ?? usesOf(() => true)
}

function usesOf(isUsed: (index: number) => boolean): Uses {
  return Object.fromEntries(Object.keys(EVIDENCE).map((name, i) => [name, isUsed(i)])) as Uses
}
