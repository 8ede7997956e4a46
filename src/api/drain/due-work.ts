/** Tells `worker.drain` which of a worker's parts have work that is due. */

import { consumerScope, inboxSource } from '../../messaging/consumer-id.ts'
import { outboxSource } from '../../messaging/dead-letters/source.ts'
import { unreadInQueue } from '../../messaging/queue/route.ts'
import { isPaused } from '../../primitives/lease/pause.ts'
import { byIndex } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { selectClaimable } from '../../work/claim/candidates.ts'
import { overdueFrom } from '../../work/claim/overdue.ts'
import { hasRate } from '../../work/claim/rates.ts'
import type { ResolvedDefinition } from '../../work/definition/definition.ts'
import { selectHeldWork } from '../../work/rows/holders.ts'
import { marksOf } from '../../work/rows/ordered.ts'
import { scopeOf } from '../../work/rows/rows.ts'
import { type DeclaredSchedule, versionsFor } from '../../work/schedules/declared-schedules.ts'
import { dueSchedulesFrom } from '../../work/schedules/schedule-rows.ts'
import type { DefinedConsumer, DefinedWork, Internals } from '../internals.ts'

/** Retries and sleeps that end within this time count as due, so that a drain includes the first retries. */
const SOON_MS = 1_000

/** A part that a drain can start separately. `runner` runs all jobs, sagas and schedules. */
export type DrainPart = 'runner' | 'relay' | DefinedConsumer

export interface DueWork {
  readonly parts: ReadonlySet<DrainPart>
  /** True if an operator has asked one of the consumers to retry or give up a message. */
  readonly hasRequests: boolean
}

/**
 * Checks all tables in one statement, and thus one snapshot. Separate queries could miss work that moves from one
 * table to another between them. Paused consumers and kinds have no due work.
 */
export async function findDueWork(owner: Internals, all: readonly DefinedWork[]): Promise<DueWork> {
  const { store } = owner
  const definitions = new Set(all.flatMap(({ definition }) => definition ?? []))
  const schedules = all.flatMap(({ schedule }) => schedule ?? [])
  const consumers = all.flatMap(({ consumer }) => consumer ?? [])
  const unlessPaused = (scope: string, rows: readonly Sql[]) =>
    sql`(${anyExists(rows)}) and not ${isPaused(store, scope)}`
  const found = await selectTrue<{ part: DrainPart; isRequest?: boolean }>(store, [
    [{ part: 'relay' }, anyExists(unsentEvents(owner))],
    ...[...definitions].map(
      (one) =>
        [{ part: 'runner' }, unlessPaused(scopeOf(one.name), dueItems(store, one, schedules))] as const,
    ),
    ...consumers.flatMap((part) => [
      [{ part }, unlessPaused(consumerScope(part), dueEvents(store, part))] as const,
      [{ part, isRequest: true }, unlessPaused(consumerScope(part), requests(store, part))] as const,
    ]),
  ])
  return {
    parts: new Set(found.map(({ part }) => part)),
    hasRequests: found.some(({ isRequest }) => isRequest),
  }
}

/** Tests the conditions in one statement, and returns the labels of those that are true. */
export async function selectTrue<Label>(
  store: Store,
  conditions: readonly (readonly [Label, Sql])[],
): Promise<Label[]> {
  if (conditions.length === 0) return []
  // The result is a single text, because the number of columns is limited.
  const digits = conditions.map(([, condition]) => sql`case when ${condition} then '1' else '0' end`)
  const [row] = await store.read<{ found: string }>(byIndex(sql`select ${concat(digits)} as found`))
  return conditions.flatMap(([label], i) => (row?.found[i] === '1' ? [label] : []))
}

/** Joins the texts in a balanced tree, because SQLite limits the depth of an expression. */
function concat(texts: readonly Sql[]): Sql {
  if (texts.length === 1) return texts[0] as Sql
  const half = texts.length >> 1
  return sql`(${concat(texts.slice(0, half))} || ${concat(texts.slice(half))})`
}

function anyExists(selects: readonly Sql[]): Sql {
  return sql.join(
    selects.map((rows) => sql`exists (${rows})`),
    ' or ',
  )
}

function soon({ dialect }: Store): Sql {
  return sql`${dialect.nowMs} + ${sql.raw(String(SOON_MS))}`
}

function unsentEvents({ store, outbox, brokers }: Internals): Sql[] {
  const { table, dialect } = store
  return [outbox.name, ...brokers.keys()].flatMap((name) => [
    sql`select 1 from ${table('outbox')} where name = ${name}`,
    sql`select 1 from ${table('outbox_later')} where name = ${name} and due_at_ms <= ${dialect.nowMs}`,
    sql`select 1 from ${table('outbox_key_queue')} where name = ${name} and due_at_ms <= ${soon(store)}`,
  ])
}

function dueItems(
  store: Store,
  definition: ResolvedDefinition,
  schedules: readonly DeclaredSchedule[],
): Sql[] {
  const { table } = store
  const { name } = definition
  return [
    sql`select 1 from ${table('work_signal')} where unread_in = ${name}`,
    sql`select 1 from ${table('work_request')} where name = ${name}`,
    sql`select 1 from ${marksOf(store, name)}`,
    sql`select 1 from ${dueSchedulesFrom(store, name, versionsFor(definition, schedules))}`,
    selectHeldWork(store, sql`1`, sql`name = ${name} and ended_at_ms is null`),
    ...selectClaimable(store, definition, SOON_MS),
    ...(hasRate(definition) ? [sql`select 1 from ${overdueFrom(store, name)}`] : []),
  ]
}

function dueEvents(store: Store, consumer: DefinedConsumer): Sql[] {
  return [
    unreadInQueue(store, consumer),
    sql`
      select 1
      from ${store.table('inbox_parked')}
      where scope = ${inboxSource(consumer.group)}
        and topic = ${consumer.topic}
      group by key_queue
      having max(due_at_ms) <= ${soon(store)}`,
  ]
}

function requests({ table }: Store, { topic, group }: DefinedConsumer): Sql[] {
  return [
    sql`
      select 1
      from ${table('inbox_parked')}
      where scope = ${inboxSource(group)}
        and topic = ${topic}
        and request is not null`,
    sql`
      select 1
      from ${table('dead_letter')}
      where source = ${inboxSource(group)}
        and topic = ${topic}
        and retry_requested = 1`,
  ]
}

/** Returns the parts of a worker with these definitions. */
export function partsOf(all: readonly DefinedWork[]): DrainPart[] {
  const hasRunner = all.some(({ definition }) => definition !== undefined)
  return [
    'relay',
    ...(hasRunner ? ['runner' as const] : []),
    ...all.flatMap(({ consumer }) => consumer ?? []),
  ]
}

/** Returns the scopes of the outboxes, consumers, schedules or kinds of work that a part runs. */
export function scopesOf(
  { outbox, brokers }: Internals,
  all: readonly DefinedWork[],
  part: DrainPart,
): string[] {
  if (part === 'relay') return [outbox.name, ...brokers.keys()].map((name) => outboxSource(name))
  if (part !== 'runner') return [consumerScope(part)]
  return [
    ...all.flatMap(({ definition }) => (definition ? scopeOf(definition.name) : [])),
    ...all.flatMap(({ schedule }) => (schedule ? `schedule/${schedule.name}` : [])),
  ]
}
