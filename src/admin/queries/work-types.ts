/** Tells jobs, sagas and the runs of schedules apart. */
import { sql } from '../../store/sql/sql.ts'
import { WORK_STATES } from '../../work/rows/states.ts'
import type { WorkType } from '../model.ts'
import { keyRows } from '../paging/groups.ts'
import type { BoundedReader } from '../paging/reader.ts'

/** Converts a value of the `kind` column to a `WorkType`. */
export function typeOf(kind: string | null | undefined): WorkType {
  return kind === 'job' || kind === 'schedule' ? kind : 'saga'
}

/** The same as `typeOf`, for the item with the alias `s`. */
export const TYPE = sql`(case when s.kind in ('job', 'schedule') then s.kind else 'saga' end)`

/**
 * Returns a function that looks up the type of one of these names. If no worker has run that kind, the type
 * is read from one of its work items.
 */
export async function readTypes(
  reader: BoundedReader,
  names: readonly string[],
): Promise<(name: string) => WorkType> {
  const { table } = reader.store
  const keys = [...new Set(names)].map((name) => ({ name }))
  const ofRows = WORK_STATES.map(
    (state) =>
      sql`(
        select ${TYPE}
        from ${table('work')} as s
        where s.state = ${state}
          and s.name = g.name
        order by s.started_at_ms
        limit 1
      )`,
  )
  const rows =
    keys.length === 0
      ? []
      : await reader.store.read<{ name: string; kind: string | null }>(sql`
          select
            g.name,
            coalesce(
              (select ${TYPE} from ${table('work_runner')} as s where s.name = g.name and s.owner = ''),
              ${sql.join(ofRows)}
            ) as kind
          from ${keyRows(reader, ['name'], keys)}`)
  const kinds = new Map(rows.map(({ name, kind }) => [name, kind]))
  return (name) => typeOf(kinds.get(name))
}
