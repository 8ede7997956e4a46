/** Reads the state of all outboxes, groups and sagas in the store, with exact counts: alerts compare them with bounds. */

import { type GroupFigures, readGroupFigures } from '../broker/store-queue/figures.ts'
import { type LeaseInfo, listLeases } from '../lease/list.ts'
import { readInFlight, type SagasInFlight } from '../saga/in-flight.ts'
import { type Sql, type Store, sql } from '../store/index.ts'
import { readOutboxes } from './delivery.ts'
import { exactReader } from './reader.ts'
import { type PreparedStatus, readPrepared, readTwoPhase, type TwoPhaseStatus } from './two-phase.ts'
import { readUnattended, type Unattended } from './unattended.ts'

export interface OutboxStatus {
  readonly name: string
  /** Messages that are ready and not yet with the broker. */
  readonly backlog: number
  /** Age of the oldest of them on the store's clock: the lag. */
  readonly oldestAgeMs: number
  /** Of the backlog: the broker refused them before. */
  readonly failing: number
  /** Delayed, or waiting beside the others for another attempt. */
  readonly later: number
}

export interface DeadLetterCount {
  /** `outbox/<name>` or `inbox/<group>`. */
  readonly source: string
  readonly topic: string
  readonly count: number
  readonly oldestAgeMs: number
}

export interface RetriedGroup {
  /** `inbox/<group>`. */
  readonly scope: string
  /** Messages whose handler was started more than once. */
  readonly messages: number
  readonly attemptsMax: number
}

/** Messages of failing keys that wait in the inbox's store. */
export interface ParkedMessages {
  /** `inbox/<group>`. */
  readonly scope: string
  readonly topic: string
  readonly keys: number
  readonly messages: number
  readonly oldestAgeMs: number
}

export interface Status {
  readonly outboxes: readonly OutboxStatus[]
  readonly queueGroups: readonly GroupFigures[]
  readonly retried: readonly RetriedGroup[]
  readonly parked: readonly ParkedMessages[]
  readonly leases: readonly LeaseInfo[]
  readonly deadLetters: readonly DeadLetterCount[]
  readonly twoPhase: readonly TwoPhaseStatus[]
  readonly prepared: PreparedStatus
  readonly unattended: readonly Unattended[]
  /** Undefined if the store has no tables of sagas. */
  readonly sagas: SagasInFlight | undefined
}

/** @throws SCHEMA_REVISION when none of the tables is there */
export async function readStatus(store: Store): Promise<Status> {
  let missing: unknown
  let found = false
  /** The parts that an application does not use may have no tables. */
  const part = async <T>(read: () => Promise<T[]>): Promise<T[]> => {
    try {
      const rows = await read()
      found = true
      return rows
    } catch (error) {
      if ((error as { code?: string }).code !== 'SCHEMA_REVISION') throw error
      missing ??= error
      return []
    }
  }
  const status: Status = {
    outboxes: await part(() => readBacklogs(store)),
    queueGroups: await part(() => readGroupFigures(store)),
    retried: await part(() => readRetried(store)),
    parked: await part(() => readParked(store)),
    leases: await part(() => listLeases(store)),
    deadLetters: await part(() => readDeadLetters(store)),
    twoPhase: await part(() => readTwoPhase(store)),
    prepared: await readPrepared(store),
    unattended: await readUnattended(store),
    sagas: (await part(async () => [await readInFlight(store)]))[0],
  }
  if (!found) throw missing
  return status
}

async function readBacklogs(store: Store): Promise<OutboxStatus[]> {
  const outboxes = await readOutboxes(await exactReader(store))
  return outboxes.map(({ name, ready, blocked, delayed, failing, oldestAgeMs }) => ({
    name,
    backlog: ready.value + blocked.value,
    oldestAgeMs,
    failing,
    later: delayed.value,
  }))
}

async function readRetried(store: Store): Promise<RetriedGroup[]> {
  const rows = await read<{ scope: string; messages: unknown; attempts_max: unknown }>(
    store,
    sql`select scope, count(*) as messages, max(attempts) as attempts_max from ${store.table('inbox_attempt')} where attempts > 1 group by scope order by scope`,
  )
  return rows.map((row) => ({
    scope: row.scope,
    messages: Number(row.messages),
    attemptsMax: Number(row.attempts_max),
  }))
}

async function readParked(store: Store): Promise<ParkedMessages[]> {
  const rows = await read<{
    scope: string
    topic: string
    lanes: unknown
    messages: unknown
    oldest: unknown
  }>(
    store,
    sql`select scope, topic, count(distinct lane) as lanes, count(*) as messages, ${store.dialect.nowMs} - min(parked_at_ms) as oldest from ${store.table('inbox_parked')} group by scope, topic order by scope, topic`,
  )
  return rows.map((row) => ({
    scope: row.scope,
    topic: row.topic,
    keys: Number(row.lanes),
    messages: Number(row.messages),
    oldestAgeMs: Math.max(0, Number(row.oldest)),
  }))
}

async function readDeadLetters(store: Store): Promise<DeadLetterCount[]> {
  const rows = await read<{ source: string; topic: string; letters: unknown; oldest: unknown }>(
    store,
    sql`select source, topic, count(*) as letters, max(${store.dialect.nowMs} - failed_at_ms) as oldest from ${store.table('dead_letter')} group by source, topic order by source, topic`,
  )
  return rows.map((row) => ({
    source: row.source,
    topic: row.topic,
    count: Number(row.letters),
    oldestAgeMs: Math.max(0, Number(row.oldest)),
  }))
}

function read<Row extends object>(store: Store, statement: Sql): Promise<Row[]> {
  return store.transaction((tx) => tx.query<Row>(statement), { readOnly: true })
}
