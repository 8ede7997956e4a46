/**
 * Counts and lists sagas. The queries use the indexed, generated column `status`. For an unfinished saga it
 * contains the state and the `SagaWait`, as in `running/timer`. For an ended saga it contains only the state.
 */

import { type Sql, sql } from '../../../store/sql/sql.ts'
import { scopeOf } from '../../../workflows/saga/journal/rows.ts'
import type { Groups, Page, SagaGroup, SagaSelection, SagaStateName, SagaSummary, Warning } from '../model.ts'
import { headlineSql } from '../paging/content.ts'
import { countGroups, findKeys, type Group, type Grouping, mergeGroups, totalOf } from '../paging/groups.ts'
import { allOf, type BoundedReader, capped } from '../paging/reader.ts'
import { type PageRequest, RANGES_MAX, readPage, type Scan } from '../paging/scan.ts'
import { failureOf, parseStatus, readSummaries, summarizeSagas } from './saga-summaries.ts'
import { withoutHolder } from './unattended.ts'

type GroupColumn = 'status' | 'name'

const ALL: Grouping<GroupColumn> = {
  table: 'saga',
  columns: ['status', 'name'],
  order: 'started_at_ms',
  partial: sql`status is not null`,
  time: 'started_at_ms',
}
export const UNFINISHED: Grouping<GroupColumn> = { ...ALL, includes: (status) => status.includes('/') }

export async function groupSagas(reader: BoundedReader, grouping = ALL): Promise<Groups<SagaGroup>> {
  const { groups, hasMore } = await countGroups(reader, grouping)
  const split: Group<GroupColumn>[] = []
  for (const group of groups)
    split.push(...(group.key.status.endsWith('/step') ? await splitInMemory(reader, group) : [group]))
  return {
    groups: mergeGroups(reader, split, ['name', 'status']).map(({ key, count, oldestAgeMs }) => ({
      name: key.name,
      ...parseStatus(key.status),
      count,
      oldestAgeMs,
    })),
    hasMore,
    total: totalOf(reader, groups, hasMore),
  }
}

/**
 * Counts how many in-memory sagas are running a step and how many are waiting for a retry. This requires the
 * journal, because a saga's own row does not show a short retry delay.
 */
async function splitInMemory(
  { store, nowMs, maxCount }: BoundedReader,
  { key }: Group<GroupColumn>,
): Promise<Group<GroupColumn>[]> {
  const rows = await store.read<{ wait: string; n: unknown; at_ms: unknown }>(
    sql`select wait, count(*) as n, min(started_at_ms) as at_ms from (
        select started_at_ms, case when ${failureOf(store)} is null then 'step' else 'retry' end as wait from ${store.table('saga')} as s
        where status = ${key.status} and name = ${key.name} order by started_at_ms limit ${maxCount + 1}
      ) as held group by wait`,
  )
  const { isCapped } = capped(
    rows.reduce((sum, { n }) => sum + Number(n), 0),
    maxCount,
  )
  return rows.map(({ wait, n, at_ms }) => ({
    key: { ...key, status: key.status.replace('step', wait) },
    count: { value: Math.min(Number(n), maxCount), isCapped },
    marked: 0,
    oldestAgeMs: Math.max(0, nowMs - Number(at_ms)),
  }))
}

export async function withoutRunner(reader: BoundedReader): Promise<Warning[]> {
  const groups = mergeGroups(reader, (await countGroups(reader, UNFINISHED)).groups, ['name'])
  return (await withoutHolder(reader, groups, ({ name }) => [scopeOf(name)])).map(({ key: { name } }) => ({
    kind: 'saga',
    level: 'warning',
    subject: `saga "${name}"`,
    found: `sagas named "${name}" have not ended, and no worker runs them`,
    advice: 'start a worker that has this saga in its list',
  }))
}

export async function readSagaPage(
  reader: BoundedReader,
  filter: SagaSelection,
  request: PageRequest,
  states?: readonly SagaStateName[],
): Promise<Page<SagaSummary>> {
  const page = await readPage(reader, await scanSagas(reader, filter, states), sql`name`, request)
  return {
    ...page,
    items: await summarizeSagas(
      reader,
      page.items.map(({ id }) => id),
    ),
  }
}

/** Lists sagas for the command line. Sorts all matches: first the stuck sagas, then the other unfinished ones. */
export function listSagas(
  reader: BoundedReader,
  filter: SagaSelection,
  limit: number,
): Promise<SagaSummary[]> {
  const { olderThanMs } = filter
  const isOld = olderThanMs !== undefined && sql`started_at_ms < ${Math.floor(reader.nowMs - olderThanMs)}`
  return readSummaries(
    reader,
    sql`${allOf(isSelected(reader, filter), isOld)}
      order by case when state = 'stuck' then 0 when ended_at_ms is null then 1 else 2 end, started_at_ms, id limit ${limit}`,
  )
}

/** Returns the filter as an SQL condition on the table alias `s`. Ignores `olderThanMs` and `search`. */
export function isSelected(
  { store }: Pick<BoundedReader, 'store'>,
  { ids, name, key, state, cause, waitsFor }: SagaSelection,
  states?: readonly SagaStateName[],
): Sql {
  const status = sql`case when status like '%/step' and ${failureOf(store)} is not null then '/retry' else status end`
  return allOf(
    ids && store.dialect.isOneOf(sql`id`, 'text', ids),
    name !== undefined && sql`name = ${name}`,
    key !== undefined && sql`saga_key = ${key}`,
    state && sql`state = ${state}`,
    cause !== undefined && sql`cause = ${cause}`,
    waitsFor && sql`${status} like ${`%/${waitsFor}`}`,
    states && store.dialect.isOneOf(sql`state`, 'text', states),
  )
}

export async function scanSagas(
  reader: BoundedReader,
  filter: SagaSelection,
  states?: readonly SagaStateName[],
): Promise<Scan> {
  const { olderThanMs, search, ids, key } = filter
  return {
    from: reader.store.table('saga'),
    time: 'started_at_ms',
    ranges: ((ids ?? key) === undefined ? await findRanges(reader, filter, states) : undefined) ?? [
      isSelected(reader, filter, states),
    ],
    untilMs: olderThanMs === undefined ? undefined : reader.nowMs - olderThanMs,
    search:
      search === undefined
        ? undefined
        : {
            text: search,
            plain: ['id', sql`case when reason not like '{%' then reason end`],
            error: shownError(reader),
            kind: 'input',
            name: 'name',
          },
  }
}

/**
 * Returns SQL that selects the headline of a saga's error. Errors are stored as JSON, and a search of the raw
 * JSON would also match field names and frames.
 */
function shownError(reader: BoundedReader): Sql {
  return sql`case when reason like '{%' then ${headlineSql(reader, sql`reason`)}
    when status like '%/retry' or status like '%/step' then ${headlineSql(reader, failureOf(reader.store))} end`
}

/**
 * Returns the index ranges to scan for the filter, or undefined if there are too many. Each range covers one
 * saga name and one value of the column `status`, such as `running/timer`.
 */
async function findRanges(
  reader: BoundedReader,
  filter: SagaSelection,
  states?: readonly SagaStateName[],
): Promise<Sql[] | undefined> {
  const { name, state, waitsFor, cause } = filter
  if (cause !== undefined) {
    const names = await findKeys(reader, {
      table: 'saga',
      columns: ['name'],
      partial: sql`cause is not null`,
    })
    return names.keys.map((key) => allOf(sql`name = ${key.name}`, isSelected(reader, filter, states)))
  }
  const { keys, hasMore } = await findKeys(reader, {
    ...ALL,
    includes(status) {
      const found = parseStatus(status)
      const mayWait =
        waitsFor === undefined ||
        found.waitsFor === waitsFor ||
        (found.waitsFor === 'step' && waitsFor === 'retry')
      return mayWait && found.state === (state ?? found.state) && (states?.includes(found.state) ?? true)
    },
  })
  const ranges = keys
    .filter((key) => key.name === (name ?? key.name))
    .map((key) =>
      allOf(
        sql`status = ${key.status} and name = ${key.name}`,
        key.status.endsWith('/step') && waitsFor && isSelected(reader, { waitsFor }),
      ),
    )
  return hasMore || ranges.length > RANGES_MAX ? undefined : ranges
}
