/**
 * Builds the summary of each kind of job, saga and consumer. Counts of work items are capped, so that a large
 * backlog does not make it slow.
 */
import { consumerScope, isInboxSource, scopeOfSource } from '../../messaging/consumer-id.ts'
import { type QueueGroupStats, readGroupStats } from '../../messaging/queue/stats.ts'
import { sql } from '../../store/sql/sql.ts'
import { scopeOf } from '../../work/rows/rows.ts'
import { readRecent } from '../history.ts'
import type { Count, KindView, WorkerView, WorkState } from '../model.ts'
import { findKeys } from '../paging/groups.ts'
import { type BoundedReader, capped, withCappedCounts } from '../paging/reader.ts'
import { readParkedGroups } from './delivery.ts'
import { groupWork } from './work-counts.ts'
import { readTypes } from './work-types.ts'
import { readWorkers } from './workers.ts'

const WITHOUT_WORKER = { formerNames: [], usesBroker: false, processes: 0, pausedBy: null, limits: {} }

/** Returns the kinds, ordered by name. */
export async function readKinds(reader: BoundedReader): Promise<KindView[]> {
  const { groups } = await groupWork(withCappedCounts(reader))
  const queued = await readGroupStats(reader.store, reader.maxCount + 1)
  const workers = await readWorkers(reader)
  const all = [...workers, ...(await withoutWorker(reader, workers, groups, queued))]
  const counts = new Map<string, Partial<Record<WorkState, Count>>>()
  function set(id: string, state: WorkState, count: Count): void {
    if (count.value > 0) counts.set(id, { ...counts.get(id), [state]: count })
  }
  for (const { name, state, count } of groups) set(scopeOf(name), state, count)
  for (const group of queued) set(consumerScope(group), 'queued', capped(group.backlog, reader.maxCount))
  for (const { source, topic, messages } of await readParkedGroups(reader))
    set(scopeOfSource(source, topic), 'retrying', messages)
  for (const { id, count } of await countDeadLetters(reader)) set(id, 'failed', count)
  const recentOf = await readRecent(
    reader,
    all.map(({ id }) => id),
  )
  return all
    .map((kind) => ({ ...kind, counts: counts.get(kind.id) ?? {}, ...recentOf(kind.id) }))
    .map(withoutOutdatedEstimate)
    .sort((a, b) => a.name.localeCompare(b.name, 'en'))
}

/** The backlog of a paused kind does not shrink, whatever its rate was before the pause. */
function withoutOutdatedEstimate(kind: KindView): KindView {
  const { pausedBy, backlog } = kind
  if (pausedBy === null || backlog === null || backlog.clearedInMs === null) return kind
  return { ...kind, backlog: { ...backlog, changePerMinute: null, clearedInMs: null } }
}

/** Returns the kinds that have work, but have never had a worker in this store. */
async function withoutWorker(
  reader: BoundedReader,
  workers: readonly WorkerView[],
  work: readonly { readonly name: string }[],
  queued: readonly QueueGroupStats[],
): Promise<WorkerView[]> {
  const known = new Set(workers.map(({ id }) => id))
  const names = [...new Set(work.map(({ name }) => name))].filter((name) => !known.has(scopeOf(name)))
  const typeOf = await readTypes(reader, names)
  return [
    ...names.map((name) => ({ id: scopeOf(name), type: typeOf(name), name, group: null, topic: null })),
    ...queued
      .filter((group) => group.backlog > 0 && !known.has(consumerScope(group)))
      .map((group) => ({
        id: consumerScope(group),
        type: 'consumer' as const,
        name: group.group,
        group: group.group,
        topic: group.topic,
      })),
  ].map((kind) => ({ ...kind, ...WITHOUT_WORKER }))
}

/**
 * Counts dead letters per consumer. No index covers both source and topic, so this reads the newest dead
 * letters of each source, and groups those by topic.
 */
async function countDeadLetters(reader: BoundedReader): Promise<{ id: string; count: Count }[]> {
  const { store, maxCount, isExact } = reader
  const { keys } = await findKeys(reader, { table: 'dead_letter', columns: ['source'] })
  const sources = keys.map(({ source }) => source).filter(isInboxSource)
  const max = isExact ? maxCount : Math.ceil(maxCount / sources.length)
  const counted: { id: string; count: Count }[] = []
  for (const source of sources) {
    const rows = await store.read<{ topic: string; n: unknown }>(sql`
      select topic, count(*) as n
      from (
        select topic
        from ${store.table('dead_letter')}
        where source = ${source}
        order by failed_at_ms desc
        limit ${max + 1}
      ) as newest
      group by topic`)
    const isCapped = rows.reduce((sum, { n }) => sum + Number(n), 0) > max
    for (const { topic, n } of rows)
      counted.push({ id: scopeOfSource(source, topic), count: { value: Math.min(Number(n), max), isCapped } })
  }
  return counted
}
