/**
 * Counts the messages that wait in outboxes and inboxes. `MessageState` in ../model/messages.ts explains the
 * states.
 */
import { sql } from '../../store/sql/sql.ts'
import type { OutboxView, ParkedView } from '../model.ts'
import { countGroups, type Group, type Grouping, mergeGroups, totalOf } from '../paging/groups.ts'
import type { BoundedReader } from '../paging/reader.ts'

type ByPartition = Grouping<'name' | 'partition_no'>

export const READY: ByPartition = {
  table: 'outbox',
  columns: ['name', 'partition_no'],
  order: 'sequence',
  isPostgresIndex: true,
  time: 'coalesce(ready_at_ms, published_at_ms)',
  isOldestFirst: true,
}

export const BLOCKED: ByPartition = {
  table: 'outbox_parked',
  columns: ['name', 'partition_no'],
  time: 'published_at_ms',
  isMarked: () => sql`attempts > 0`,
}

export const DELAYED: ByPartition = {
  table: 'outbox_later',
  columns: ['partition_no', 'name'],
  order: 'due_at_ms',
  time: 'due_at_ms',
  isMarked: ({ nowMs }) => sql`due_at_ms <= ${nowMs}`,
}

export const PARKED: Grouping<'partition_no' | 'scope' | 'topic'> = {
  table: 'inbox_parked',
  columns: ['partition_no', 'scope', 'topic'],
  order: 'key_queue',
  time: 'parked_at_ms',
}

/** Returns the outboxes that have messages, sorted by name. */
export async function readOutboxes(reader: BoundedReader): Promise<OutboxView[]> {
  const { groups: ready } = await countGroups(reader, READY)
  const { groups: blocked } = await countGroups(reader, BLOCKED)
  const { groups: delayed } = await countGroups(reader, DELAYED)
  const names = new Set([...ready, ...blocked, ...delayed].map(({ key }) => key.name))
  return [...names].sort().map((name) => {
    const own = (groups: readonly Group<'name'>[]) => groups.filter(({ key }) => key.name === name)
    return {
      name,
      ready: totalOf(reader, own(ready)),
      blocked: totalOf(reader, own(blocked)),
      failing: own(blocked).reduce((sum, { marked }) => sum + marked, 0),
      delayed: totalOf(reader, own(delayed)),
      oldestAgeMs: Math.max(0, ...own([...ready, ...blocked]).map(({ oldestAgeMs }) => oldestAgeMs)),
    }
  })
}

export async function readParkedGroups(reader: BoundedReader): Promise<ParkedView[]> {
  const { groups } = await countGroups(reader, PARKED)
  return mergeGroups(reader, groups, ['scope', 'topic']).map(({ key, count, oldestAgeMs }) => ({
    source: key.scope,
    topic: key.topic,
    messages: count,
    oldestAgeMs,
  }))
}
