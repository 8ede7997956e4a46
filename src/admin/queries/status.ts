/** Reads the data for `holdfast status`. The counts are exact, because alerts compare them with limits. */

import { type QueueGroupStats, readGroupStats } from '../../messaging/queue/stats.ts'
import { type LeaseInfo, listLeases } from '../../primitives/lease/list.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type {
  BlockingSession,
  FailureGroup,
  KindView,
  Lag,
  OutboxView,
  ParkedView,
  PausedSchedule,
  WorkerView,
} from '../model.ts'
import { exactReader } from '../paging/reader.ts'
import { listBlockers } from './database.ts'
import { readOutboxes, readParkedGroups } from './delivery.ts'
import { groupFailures } from './failures.ts'
import { readKinds } from './kinds.ts'
import { readLags } from './lag.ts'
import { readPausedSchedules } from './schedules.ts'
import { type PreparedStatus, readPrepared, readTwoPhase, type TwoPhaseStatus } from './two-phase.ts'
import { readUnattended, type Unattended } from './unattended.ts'
import { unlessDropped } from './unless-dropped.ts'
import { readUses, usesOrAll } from './uses.ts'
import { readInFlight, type WorkInFlight } from './work-in-flight.ts'
import { readWorkers } from './workers.ts'

interface RetriedGroup {
  /** The consumer group, as `inbox/<group>`. */
  readonly scope: string
  /** The number of messages whose handler was started more than once. */
  readonly messages: number
  readonly maxAttempts: number
}

export interface Status {
  readonly kinds: readonly KindView[]
  readonly lags: readonly Lag[]
  readonly usesMessages: boolean
  readonly outboxes: readonly OutboxView[]
  readonly queueGroups: readonly QueueGroupStats[]
  readonly retried: readonly RetriedGroup[]
  readonly parked: readonly ParkedView[]
  readonly leases: readonly LeaseInfo[]
  readonly failures: readonly FailureGroup[]
  readonly blockers: readonly BlockingSession[]
  readonly paused: readonly WorkerView[]
  readonly pausedSchedules: readonly PausedSchedule[]
  readonly twoPhase: readonly TwoPhaseStatus[]
  readonly prepared: PreparedStatus
  readonly unattended: readonly Unattended[]
  /** Undefined if one of the tables for jobs and sagas is missing. */
  readonly work: WorkInFlight | undefined
}

/** @throws SCHEMA_VERSION_MISMATCH if the database was never migrated */
export async function readStatus(store: Store): Promise<Status> {
  await store.read(sql`select 1 from ${store.table('schema')}`)
  const part = async <T>(read: () => Promise<T[]>): Promise<T[]> => (await unlessDropped(read)) ?? []
  const reader = await exactReader(store)
  return {
    kinds: await part(() => readKinds(reader)),
    lags: await readLags((work) => part(() => work(reader))),
    usesMessages: (await usesOrAll(readUses(store))).usesMessages,
    outboxes: await part(() => readOutboxes(reader)),
    queueGroups: await part(() => readGroupStats(store)),
    retried: await part(() => readRetried(store)),
    parked: await part(() => readParkedGroups(reader)),
    leases: await part(() => listLeases(store)),
    failures: [
      ...(await part(async () => [...(await groupFailures(reader, 'dead-letters')).groups])),
      ...(await part(async () => [...(await groupFailures(reader, 'work')).groups])),
    ].sort((a, b) => b.count.value - a.count.value),
    blockers: await listBlockers(reader),
    paused: (await part(() => readWorkers(reader))).filter(({ pausedBy }) => pausedBy !== null),
    pausedSchedules: await part(() => readPausedSchedules(reader)),
    twoPhase: await part(() => readTwoPhase(store)),
    prepared: await readPrepared(store),
    unattended: await readUnattended(store),
    work: await unlessDropped(() => readInFlight(store)),
  }
}

async function readRetried(store: Store): Promise<RetriedGroup[]> {
  const rows = await store.read<{ scope: string; messages: unknown; max_attempts: unknown }>(sql`
    select scope, count(*) as messages, max(attempts) as max_attempts
    from ${store.table('inbox_attempt')}
    where attempts > 1
    group by scope
    order by scope`)
  return rows.map((row) => ({
    scope: row.scope,
    messages: Number(row.messages),
    maxAttempts: Number(row.max_attempts),
  }))
}
