/** Defines the store's gauges and the queries that read them. */
import { selectNames } from '../../store/select-names.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { IS_IN_FLIGHT, IS_STUCK } from '../../workflows/saga/journal/tables.ts'

export interface Gauge {
  /** The OpenTelemetry name. The Prometheus name uses underscores and ends with the unit. */
  readonly name: string
  readonly help: string
  readonly unit?: 's'
}

export const GAUGES = {
  up: { name: 'holdfast.store.up', help: '1 if all gauges could be read from the store.' },
  info: { name: 'holdfast.store.info', help: 'Always 1. Its labels name the database and the schema.' },
  truncated: {
    name: 'holdfast.store.truncated',
    help: '1 if a query reached maxRows. Its gauges are then lower bounds.',
  },
  outboxBacklog: { name: 'holdfast.outbox.backlog', help: 'Messages that the broker does not have yet.' },
  outboxLag: { name: 'holdfast.outbox.lag', help: 'Age of the oldest message of the backlog.', unit: 's' },
  queueBacklog: {
    name: 'holdfast.queue.backlog',
    help: 'Messages of the store queue that a group has not acknowledged.',
  },
  queueLag: { name: 'holdfast.queue.lag', help: 'Age of the oldest unacknowledged message.', unit: 's' },
  parked: { name: 'holdfast.inbox.parked', help: 'Messages that wait for the retry of a handler.' },
  deadLetters: { name: 'holdfast.dead_letters', help: 'Stored dead letters.' },
  gaveUp: {
    name: 'holdfast.gave_up',
    help: 'Dead letters, stuck sagas and failed sagas that wait for an operator.',
  },
  sagas: { name: 'holdfast.sagas', help: 'Sagas that have not ended.' },
  endedSagas: {
    name: 'holdfast.sagas_recently_ended',
    help: 'Sagas that have ended in the last five minutes.',
  },
} satisfies Record<string, Gauge>

export interface Source {
  readonly name: string
  /** The source is skipped if the tables of this capability do not exist. */
  readonly capability?: string
  readonly labels: readonly string[]
  readonly count: Gauge
  readonly age?: Gauge
  /**
   * Returns the query for the gauges. It must select these columns:
   * - one column for each label
   * - `amount`, which is summed for the gauge `count`
   * - the timestamp `since_ms`, if the gauge `age` is set
   */
  rows(store: Store): Sql
}

const outbox = {
  capability: 'outbox',
  labels: ['outbox', 'state'],
  count: GAUGES.outboxBacklog,
  age: GAUGES.outboxLag,
}
const gaveUp = { labels: ['kind', 'name'], count: GAUGES.gaveUp }
const sagas = { capability: 'saga', labels: ['saga', 'state'], count: GAUGES.sagas }

export const SOURCES: readonly Source[] = [
  {
    name: 'store',
    labels: ['database', 'schema'],
    count: GAUGES.info,
    rows: (store) => sql`select *, 1 as amount from (${selectNames(store)}) as names`,
  },
  {
    ...outbox,
    name: 'outbox',
    // Sorted by primary key, so that the row limit drops the newest messages of a partition, not the oldest.
    rows: (store) =>
      sql`select name as outbox, 'ready' as state, 1 as amount, published_at_ms as since_ms from ${store.table('outbox')}
        order by ${store.dialect.singleWriter ? sql`sequence` : sql`name, partition_no, sequence`}`,
  },
  {
    ...outbox,
    name: 'outbox_parked',
    rows: (store) =>
      sql`select name as outbox, 'parked' as state, 1 as amount, published_at_ms as since_ms from ${store.table('outbox_parked')}
        order by partition_no, sequence`,
  },
  {
    name: 'queue',
    capability: 'queue',
    labels: ['topic', 'group'],
    count: GAUGES.queueBacklog,
    age: GAUGES.queueLag,
    rows: (store) =>
      sql`select topic, group_name as ${sql.ident('group')}, case when p.group_id is null then 0 else 1 end as amount, appended_at_ms as since_ms
        from ${store.table('queue_group')} g left join ${store.table('queue_pending')} p on p.group_id = g.id`,
  },
  {
    name: 'inbox_parked',
    capability: 'inbox',
    labels: ['topic', 'group'],
    count: GAUGES.parked,
    rows: (store) =>
      sql`select topic, substr(scope, length('inbox/') + 1) as ${sql.ident('group')}, 1 as amount from ${store.table('inbox_parked')}`,
  },
  {
    name: 'dead_letters',
    capability: 'dead-letter',
    labels: ['source'],
    count: GAUGES.deadLetters,
    rows: (store) => sql`select source, 1 as amount from ${store.table('dead_letter')}`,
  },
  {
    ...gaveUp,
    name: 'messages_that_gave_up',
    capability: 'dead-letter',
    rows: (store) =>
      sql`select 'dead-letters' as kind, topic as name, 1 as amount from ${store.table('dead_letter')}`,
  },
  {
    ...gaveUp,
    name: 'sagas_that_gave_up',
    capability: 'saga',
    rows: (store) =>
      sql`select 'sagas' as kind, name, 1 as amount from ${store.table('saga')} where cause is not null`,
  },
  {
    ...sagas,
    name: 'sagas',
    rows: (store) => sagasWhere(store, IS_IN_FLIGHT),
  },
  // Stuck sagas have their own query. Otherwise running sagas could fill the row limit and hide them.
  { ...sagas, name: 'stuck_sagas', rows: (store) => sagasWhere(store, IS_STUCK) },
  {
    ...sagas,
    name: 'ended_sagas',
    count: GAUGES.endedSagas,
    // The subquery reads the clock once, so that the index can be used.
    rows: (store) =>
      sagasWhere(
        store,
        sql`ended_at_ms > (select ${store.dialect.nowMs} - 300000) order by ended_at_ms desc`,
      ),
  },
]

function sagasWhere(store: Store, condition: Sql): Sql {
  return sql`select name as saga, state, 1 as amount from ${store.table('saga')} where ${condition}`
}

/** Groups at most `maxRows` rows of the source by its labels. Takes no row locks. */
export function summarize(store: Store, source: Source, maxRows: number): Sql {
  const labels = sql.join(
    source.labels.map((label) => sql.ident(label)),
    ', ',
  )
  const ageMs = source.age === undefined ? sql`0` : sql`coalesce(${store.dialect.nowMs} - min(since_ms), 0)`
  return sql`select ${labels}, count(*) as row_count, sum(amount) as amount, ${ageMs} as age_ms
    from (${source.rows(store)} limit ${maxRows}) as limited group by ${labels}`
}
