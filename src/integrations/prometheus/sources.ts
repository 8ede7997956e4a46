/** Defines the store's gauges. Their values come from the reads that the studio and the command line use. */

import type { Count } from '../../admin/model.ts'
import { countGroups, type Grouping } from '../../admin/paging/groups.ts'
import type { BoundedReader } from '../../admin/paging/reader.ts'
import { BLOCKED, PARKED, READY } from '../../admin/queries/delivery.ts'
import { FAILURES } from '../../admin/queries/failures.ts'
import { readLags } from '../../admin/queries/lag.ts'
import { readWatchedSchedules } from '../../admin/queries/schedules.ts'
import { groupWork, UNFINISHED } from '../../admin/queries/work-counts.ts'
import { groupOfSource } from '../../messaging/consumer-id.ts'
import { readBrokerConsumers } from '../../messaging/inbox/consumer-life-cycle.ts'
import { readGroupStats } from '../../messaging/queue/stats.ts'
import { selectNames } from '../../store/select-names.ts'
import { sql } from '../../store/sql/sql.ts'
import { inIndex } from '../../work/rows/conditions.ts'
import type { Labels } from './series.ts'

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
  lag: { name: 'holdfast.lag', help: 'Time for which work has been ready without progress.', unit: 's' },
  outboxBacklog: { name: 'holdfast.outbox.backlog', help: 'Messages that the broker does not have yet.' },
  outboxLag: { name: 'holdfast.outbox.lag', help: 'Age of the oldest message of the backlog.', unit: 's' },
  queueBacklog: {
    name: 'holdfast.queue.backlog',
    help: 'Messages of the store queue that a group has not acknowledged.',
  },
  queueLag: { name: 'holdfast.queue.lag', help: 'Age of the oldest unacknowledged message.', unit: 's' },
  parked: {
    name: 'holdfast.inbox.parked',
    help: 'Messages that wait for the retry of a handler, or behind a busy key.',
  },
  deadLetters: { name: 'holdfast.dead_letters', help: 'Stored dead letters.' },
  failures: {
    name: 'holdfast.unresolved_failures',
    help: 'Dead letters, and stuck and failed work items, that wait for an operator.',
  },
  work: { name: 'holdfast.work', help: 'Work items that have not finished.' },
  mismatchedWork: {
    name: 'holdfast.work_mismatched',
    help: 'Work items that wait for code that matches their journal.',
  },
  overdue: {
    name: 'holdfast.schedule.overdue',
    help: '1 if a tick of the schedule is due and has not started.',
  },
  scheduleLag: { name: 'holdfast.schedule.lag', help: 'Time since the first missed tick.', unit: 's' },
  endedWork: {
    name: 'holdfast.work_recently_ended',
    help: 'Work items that have finished in the last five minutes.',
  },
} satisfies Record<string, Gauge>

/** One contribution to a gauge's value. Amounts with equal labels are added up. */
export interface Amount {
  readonly labels: Labels
  readonly count: Count
  readonly oldestAgeMs: number
}

export interface Source {
  readonly name: string
  readonly count?: Gauge
  readonly age?: Gauge
  /** Counts at most `reader.maxCount` rows per group, and takes no row locks. */
  read(reader: BoundedReader): Promise<{
    readonly amounts: readonly Amount[]
    readonly hasMore?: boolean
    /**
     * Series whose age may be unknown. If `amounts` has no value for one, it is omitted instead of reported
     * as 0.
     */
    readonly unmeasured?: readonly Labels[]
  }>
}

function counting<Column extends string>(
  grouping: Grouping<Column>,
  labelsOf: (key: Readonly<Record<Column, string>>) => Labels,
): Source['read'] {
  return async (reader) => {
    const { groups, hasMore } = await countGroups(reader, grouping)
    return { amounts: groups.map((group) => ({ ...group, labels: labelsOf(group.key) })), hasMore }
  }
}

const outbox = { count: GAUGES.outboxBacklog, age: GAUGES.outboxLag }

export const SOURCES: readonly Source[] = [
  {
    name: 'store',
    count: GAUGES.info,
    async read({ store }) {
      const rows = await store.read<Labels>(selectNames(store))
      return {
        amounts: rows.map((labels) => ({ labels, count: { value: 1, isCapped: false }, oldestAgeMs: 0 })),
      }
    },
  },
  {
    name: 'lag',
    age: GAUGES.lag,
    read: async (reader) => ({
      unmeasured: (await readBrokerConsumers(reader.store)).map(({ group, topic }) => ({
        kind: 'consumer',
        name: group,
        topic,
      })),
      amounts: (await readLags((work) => work(reader))).map(({ kind, name, topic, lagMs }) => ({
        labels: { kind, name, topic: topic ?? '' },
        count: { value: 1, isCapped: false },
        oldestAgeMs: lagMs,
      })),
    }),
  },
  { ...outbox, name: 'outbox', read: counting(READY, ({ name }) => ({ outbox: name, state: 'ready' })) },
  {
    ...outbox,
    name: 'outbox_parked',
    read: counting(BLOCKED, ({ name }) => ({ outbox: name, state: 'parked' })),
  },
  {
    name: 'queue',
    count: GAUGES.queueBacklog,
    age: GAUGES.queueLag,
    async read({ store, maxCount }) {
      const groups = await readGroupStats(store, maxCount)
      const hasMore = groups.some(({ backlog }) => backlog >= maxCount)
      const amounts = groups.map(({ backlog, oldestAgeMs, ...labels }) => ({
        labels,
        count: { value: backlog, isCapped: false },
        oldestAgeMs,
      }))
      return { amounts, hasMore }
    },
  },
  {
    name: 'inbox_parked',
    count: GAUGES.parked,
    read: counting(PARKED, ({ topic, scope }) => ({ topic, group: groupOfSource(scope) })),
  },
  {
    name: 'dead_letters',
    count: GAUGES.deadLetters,
    read: counting({ ...FAILURES['dead-letters'].grouping, columns: ['source'] }, (labels) => labels),
  },
  {
    name: 'failed_messages',
    count: GAUGES.failures,
    read: counting({ ...FAILURES['dead-letters'].grouping, columns: ['topic'] }, ({ topic }) => ({
      kind: 'dead-letters',
      name: topic,
    })),
  },
  {
    name: 'failed_work',
    count: GAUGES.failures,
    read: counting(FAILURES.work.grouping, ({ name }) => ({ kind: 'work', name })),
  },
  {
    name: 'work',
    count: GAUGES.work,
    read: async (reader) => {
      const { groups, hasMore } = await groupWork(reader, UNFINISHED)
      return {
        amounts: groups.map(({ name, state, ...amount }) => ({ labels: { name, state }, ...amount })),
        hasMore,
      }
    },
  },
  {
    name: 'mismatched_work',
    count: GAUGES.mismatchedWork,
    read: counting(
      { table: 'work', columns: ['name'], partial: inIndex('mismatched'), time: 'mismatched_at_ms' },
      ({ name }) => ({
        name,
      }),
    ),
  },
  {
    name: 'schedules',
    count: GAUGES.overdue,
    age: GAUGES.scheduleLag,
    read: async (reader) => ({
      amounts: (await readWatchedSchedules(reader)).map(({ name, kind, isDeclared, lagMs }) => ({
        labels: { schedule: isDeclared ? name : `${kind}/*` },
        count: { value: Math.sign(lagMs), isCapped: false },
        oldestAgeMs: lagMs,
      })),
    }),
  },
  {
    name: 'ended_work',
    count: GAUGES.endedWork,
    read(reader) {
      const partial = sql`ended_at_ms > ${reader.nowMs - 300_000}`
      const recent = { table: 'work', columns: ['name', 'state'], time: 'ended_at_ms', partial } as const
      return counting(recent, ({ name, state }) => ({ name, state }))(reader)
    },
  },
]
