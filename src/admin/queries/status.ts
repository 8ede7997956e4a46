/** Reads the data for `holdfast status`. The counts are exact, because alerts compare them with limits. */

import { type LeaseInfo, listLeases } from '../../primitives/lease/list.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { FailureGroup, KindView, OutboxView, Overview, ParkedView, QueueGroupView } from '../model.ts'
import { type BoundedReader, exactReader } from '../paging/reader.ts'
import { readFigures } from './figures.ts'
import { readKinds } from './kinds.ts'
import { type PreparedStatus, readPrepared, type TwoPhaseStatus } from './two-phase.ts'
import { readUnattended, type Unattended } from './unattended.ts'
import { unlessDropped } from './unless-dropped.ts'
import { readUses, usesOrAll } from './uses.ts'
import { readInFlight, type WorkInFlight } from './work-in-flight.ts'

interface RetriedGroup {
  /** The consumer group, as `inbox/<group>`. */
  readonly scope: string
  /** The number of messages whose handler was started more than once. */
  readonly messages: number
  readonly maxAttempts: number
}

export interface Status
  extends Pick<Overview, 'lags' | 'usesMessages' | 'blockers' | 'paused' | 'pausedSchedules'> {
  readonly kinds: readonly KindView[]
  readonly outboxes: readonly OutboxView[]
  readonly queueGroups: readonly QueueGroupView[]
  readonly retried: readonly RetriedGroup[]
  readonly parked: readonly ParkedView[]
  readonly leases: readonly LeaseInfo[]
  readonly failures: readonly FailureGroup[]
  readonly twoPhase: readonly TwoPhaseStatus[]
  readonly prepared: PreparedStatus
  readonly unattended: readonly Unattended[]
  /** Undefined if one of the tables for jobs and sagas is missing. */
  readonly work: WorkInFlight | undefined
}

/** @throws SCHEMA_VERSION_MISMATCH if the database was never migrated */
export async function readStatus(store: Store): Promise<Status> {
  await store.read(sql`select 1 from ${store.table('schema')}`)
  const reader = await exactReader(store)
  const read = async <T>(work: (reader: BoundedReader) => Promise<T>) =>
    (await unlessDropped(() => work(reader))) ?? null
  const { outboxes, queueGroups, parked, failures, logs, hasBrokerConsumers, ...figures } =
    await readFigures(read)
  return {
    ...figures,
    kinds: (await read(readKinds)) ?? [],
    usesMessages: (await usesOrAll(readUses(store))).usesMessages,
    outboxes: outboxes ?? [],
    queueGroups: queueGroups ?? [],
    retried: (await read(() => readRetried(store))) ?? [],
    parked: parked ?? [],
    leases: (await read(() => listLeases(store))) ?? [],
    failures: failures?.groups ?? [],
    twoPhase: logs ?? [],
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
