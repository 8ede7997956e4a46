/**
 * The duplicate check of a consumer. Two events are duplicates if they have the same id and the same type, because
 * publishers often use an order's id for both `placed` and `cancelled`.
 *
 * The first event with an id gets the idempotency record of that id, whose `result` names its type. An event of another
 * type gets a record with a derived id. If either type is unknown, as in a record of an earlier release, the id decides
 * alone. Python's `handle` writes the same records.
 */
import { hashToUuid } from '../../core/text/uuid.ts'
import { type LeaseEpoch, writeIdempotencyRecords } from '../../primitives/idempotency/record.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { inboxSource } from '../consumer-id.ts'
import { storableName } from './received-message.ts'

export interface EventIdentity {
  readonly id: string
  readonly type: string | undefined
}

interface RecordOptions {
  readonly group: string
  readonly topic: string
  readonly retentionMs: number
  readonly lease?: LeaseEpoch
}

/** Records the events as handled. Returns the id of each event's new record, or undefined for a duplicate. */
export async function recordEvents(
  tx: Transaction,
  { group, topic, ...options }: RecordOptions,
  events: readonly EventIdentity[],
): Promise<(string | undefined)[]> {
  const write = (results: ReadonlyMap<string, string | null>) =>
    writeIdempotencyRecords(tx, {
      ...options,
      scope: inboxSource(group),
      phase: topic,
      ids: [...results.keys()],
      results,
    })
  // A Map keeps the last value of a key, and the first event must win.
  const marks = new Map(events.toReversed().map(({ id, type }) => [id, markOf(type)]))
  const { first, repeated } = await write(marks)
  const ids = events.map((event) =>
    recordIdOf(event, first.has(event.id) ? marks.get(event.id) : repeated.get(event.id)?.result),
  )
  const derived = new Map(ids.flatMap((id, i) => (id === events[i]?.id ? [] : [[id, null] as const])))
  const unseen = new Set([...first, ...(derived.size === 0 ? [] : (await write(derived)).first)])
  return ids.map((id) => (unseen.delete(id) ? id : undefined))
}

/** Returns the id of the record that an event has already got, for example when it became a dead letter. */
export async function findRecordId(
  tx: Transaction,
  { group, topic }: Pick<RecordOptions, 'group' | 'topic'>,
  event: EventIdentity,
): Promise<string> {
  const [row] = await tx.query<{ result: string | null }>(sql`
    select result
    from ${tx.store.table('idempotency_record')}
    where scope = ${inboxSource(group)}
      and id = ${event.id}
      and phase = ${topic}`)
  return recordIdOf(event, row?.result)
}

const MARK = 'type:'

function markOf(type: string | undefined): string | null {
  return type === undefined ? null : MARK + storableName(type)
}

function recordIdOf({ id, type }: EventIdentity, stored: string | null | undefined): string {
  const isOtherType = type !== undefined && stored?.startsWith(MARK) === true && stored !== markOf(type)
  return isOtherType ? hashToUuid(`${id}\0${type}`) : id
}
