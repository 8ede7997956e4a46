/** Groups dead letters, and stuck and failed work. The groups come from indexes, and only one error per group is read. */
import { parseError } from '../../core/error-record.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { FailureGroup, Groups } from '../model.ts'
import { toReason } from '../paging/content.ts'
import { countGroups, type Grouping, isSame, keyRows, totalOf } from '../paging/groups.ts'
import { allOf, type BoundedReader, type ReadPart } from '../paging/reader.ts'
import { typeOf } from './work-types.ts'

export const FAILURES = {
  'dead-letters': {
    part: 'dead-letter',
    error: sql`coalesce(error, reason)`,
    definition: sql`null`,
    phase: sql`null`,
    grouping: {
      table: 'dead_letter',
      columns: ['topic', 'cause'],
      order: 'failed_at_ms',
      time: 'failed_at_ms',
    },
  },
  work: {
    part: 'work',
    error: sql`reason`,
    definition: sql`kind`,
    phase: sql`phase`,
    grouping: {
      table: 'work',
      columns: ['name', 'cause'],
      order: 'started_at_ms',
      time: 'started_at_ms',
      partial: sql`cause is not null`,
    },
  },
} as const

/** Returns null if neither dead letters nor work have tables. */
export async function readFailures(read: ReadPart): Promise<Groups<FailureGroup> | null> {
  const found: Groups<FailureGroup>[] = []
  for (const kind of ['dead-letters', 'work'] as const) {
    const groups = await read((reader) => groupFailures(reader, kind), FAILURES[kind].part)
    if (groups !== null) found.push(groups)
  }
  if (found.length === 0) return null
  return {
    groups: found
      .flatMap(({ groups }) => groups)
      .sort((a, b) => b.count.value - a.count.value || b.oldestAgeMs - a.oldestAgeMs),
    hasMore: found.some(({ hasMore }) => hasMore),
    total: {
      value: found.reduce((sum, { total }) => sum + total.value, 0),
      isCapped: found.some(({ total }) => total.isCapped),
    },
  }
}

async function groupFailures(
  reader: BoundedReader,
  kind: FailureGroup['kind'],
): Promise<Groups<FailureGroup>> {
  const { store } = reader
  const { error, definition, phase } = FAILURES[kind]
  const { grouping }: { grouping: Grouping<string> } = FAILURES[kind]
  const { table, columns, partial, order } = grouping
  const [lead] = columns as [string]
  const { groups, hasMore } = await countGroups(reader, grouping)
  const keys = groups.map(({ key }) => key)
  // Compare `cause` with BETWEEN. With `=`, the planner could drop that column from ORDER BY and choose a
  // less selective index.
  const ofNewest = (column: Sql) => sql`(
    select ${column}
    from ${store.table(table)} as t
    where ${allOf(partial, isSame(lead))}
      and t.cause between g.cause and g.cause
    order by t.cause desc, ${sql.raw(`t.${order}`)} desc
    limit 1
  )`
  const rows =
    keys.length === 0
      ? []
      : await store.read<{ place: number } & Record<'error' | 'definition' | 'phase', string | null>>(sql`
          select place, ${ofNewest(error)} as error, ${ofNewest(definition)} as definition, ${ofNewest(phase)} as phase
          from ${keyRows(reader, columns, keys)}`)
  const newest = new Map(rows.map((row) => [Number(row.place), row]))
  return {
    groups: groups.map(({ key, count, oldestAgeMs }, place) => {
      const name = key[lead] as string
      const cause = key.cause as string
      const error = newest.get(place)?.error ?? ''
      return {
        kind,
        type: kind === 'work' ? typeOf(newest.get(place)?.definition) : null,
        name,
        cause,
        reason: toReason(reader, count.value > 1 ? withoutCall(error) : error, name),
        isStuck: newest.get(place)?.phase === 'stuck',
        count,
        oldestAgeMs,
      }
    }),
    hasMore,
    total: totalOf(reader, groups, hasMore),
  }
}

/** Removes the name of the failed call from a stored error, because the items of a group may fail in different calls. */
function withoutCall(stored: string): string {
  const { during, ...record } = parseError(stored)
  if (during === undefined) return stored
  return JSON.stringify({ ...record, headline: record.headline.replace(`${during} failed: `, '') })
}
