/**
 * The statements of `inbox_session`, whose row says who reads a partition, and on Kafka and NATS how far it has been read.
 *
 * A consumer that stops cleanly deletes the row. If the row has a position, it only empties `owner`. A row that still has
 * an owner therefore shows a crash (crash-records.ts).
 *
 * A row that release 0.1.0 has written last can have an outdated position, because that release replaced `owner` but
 * knew neither positions nor `position_owner`. A position therefore counts only while both owners are equal.
 */
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import type { GroupPosition, LogPlace, StoredPosition } from '../broker/broker.ts'

const STOPPED = ''

export interface ConsumerSession {
  /** `inbox/<group>/<topic>`, the scope of the lease. */
  readonly scope: string
  readonly partition: number
  readonly owner: string
}

interface ConsumerSessions extends Omit<ConsumerSession, 'partition'> {
  readonly partitions: readonly number[]
}

interface SessionInbox {
  readonly retentionMs: number
  readonly serverRun: number | undefined
}

interface SessionRow {
  readonly partition_no: unknown
  readonly owner: string
  readonly position_owner: string | null
  readonly position_offset: unknown
  readonly position_details: string | null
  readonly age_ms: unknown
  readonly furthest_offset: unknown
}

/** `position_details` has the JSON of this object. Offsets are text, because they can exceed 53 bits. */
interface PositionDetails {
  readonly log: string
  readonly serverRun: number
  readonly anchor: string | undefined
  readonly oldest: { readonly offset: string; readonly anchor: string | undefined }
  readonly unacknowledged: readonly string[]
}

export interface OpenedSession {
  readonly hasCrashed: boolean
  readonly stored: StoredPosition | undefined
}

/** Records that `owner` reads the partitions. Call it under their leases. The results have the same order. */
export async function openSessions(
  tx: Transaction,
  sessions: ConsumerSessions,
  inbox: SessionInbox,
): Promise<OpenedSession[]> {
  const rows = await readSessions(tx, sessions)
  await writeOwner(tx, sessions)
  return sessions.partitions.map((partition) =>
    toOpenedSession(
      rows.find((row) => Number(row.partition_no) === partition),
      inbox,
    ),
  )
}

function toOpenedSession(row: SessionRow | undefined, inbox: SessionInbox): OpenedSession {
  const hasCrashed = row !== undefined && row.owner !== STOPPED
  const text = row?.position_owner === row?.owner ? row?.position_details : null
  if (row === undefined || text == null) return { hasCrashed, stored: undefined }
  const { log, serverRun, anchor, oldest, unacknowledged }: PositionDetails = JSON.parse(text)
  // A crash leaves the position about a second behind. If the inbox has forgotten that second, going back would repeat it,
  // which is only worth it if the store may have lost commits.
  const isOutdated = hasCrashed && Number(row.age_ms) > inbox.retentionMs && serverRun === inbox.serverRun
  return {
    hasCrashed,
    stored: {
      log,
      oldest: { offset: BigInt(oldest.offset), anchor: oldest.anchor },
      next: { offset: BigInt(String(row.position_offset)), anchor },
      unacknowledged: unacknowledged.map(BigInt),
      furthestOffset: BigInt(String(row.furthest_offset)),
      mayRewind: !isOutdated,
    },
  }
}

function readSessions(tx: Transaction, { scope, partitions }: ConsumerSessions): Promise<SessionRow[]> {
  const { dialect } = tx.store
  const table = tx.store.table('inbox_session')
  return tx.query<SessionRow>(sql`
    select
      partition_no, owner, position_owner, position_offset, position_details,
      ${dialect.nowMs} - position_at_ms as age_ms,
      (select max(position_offset) from ${table} where scope = ${scope}) as furthest_offset
    from ${table}
    where scope = ${scope}
      and ${dialect.isOneOf(sql`partition_no`, 'integer', partitions)}`)
}

/** Keeps each position that counts, and clears the others. */
async function writeOwner(tx: Transaction, { scope, partitions, owner }: ConsumerSessions): Promise<void> {
  const { dialect, table } = tx.store
  const ifCounts = (value: Sql) =>
    sql`case when s.position_owner = s.owner and s.position_details is not null then ${value} end`
  const rows = partitions.toSorted((a, b) => a - b).map((partition) => [partition])
  await tx.execute(sql`
    insert into ${table('inbox_session')} as s (scope, partition_no, owner)
    select ${scope}, given.partition_no, ${owner}
    from ${dialect.rowsAs('given', [{ name: 'partition_no', type: 'integer' }], rows)}
    where 1 = 1
    on conflict (scope, partition_no) do update
    set owner = excluded.owner,
      position_owner = ${ifCounts(sql`excluded.owner`)},
      position_offset = ${ifCounts(sql`s.position_offset`)},
      position_details = ${ifCounts(sql`s.position_details`)},
      position_at_ms = ${ifCounts(sql`s.position_at_ms`)}`)
}

export interface PositionWrite {
  readonly position: GroupPosition
  /** The server on which the acknowledged messages have committed. Another one may have lost them. */
  readonly serverRun: number
  /** The place `next` that the row is known to have. With another one, the store was restored meanwhile. */
  readonly replaces: LogPlace | undefined
  /** True if the consumer has stopped reading, which closes the session too. */
  readonly isLast: boolean
}

/** Returns false, and writes nothing, if the store may have lost commits or another consumer reads the partition. */
export async function savePosition(
  tx: Transaction,
  { scope, partition, owner }: ConsumerSession,
  { position: { log, oldest, next, unacknowledged }, serverRun, replaces, isLast }: PositionWrite,
): Promise<boolean> {
  const { dialect, table } = tx.store
  const details: PositionDetails = {
    log,
    serverRun,
    anchor: next.anchor,
    oldest: { offset: String(oldest.offset), anchor: oldest.anchor },
    unacknowledged: unacknowledged.map(String),
  }
  const nextOwner = isLast ? STOPPED : owner
  const changed = await tx.execute(sql`
    update ${table('inbox_session')}
    set owner = ${nextOwner},
      position_owner = ${nextOwner},
      position_offset = ${next.offset},
      position_details = ${JSON.stringify(details)},
      position_at_ms = ${dialect.nowMs}
    where scope = ${scope}
      and partition_no = ${partition}
      and owner = ${owner}
      and ${replaces === undefined ? sql`1 = 1` : sql`position_offset = ${replaces.offset}`}
      and ${dialect.serverRun} = ${serverRun}`)
  return changed === 1
}

/** Records that the owner has stopped reading, and keeps any position. Has no effect where another owner reads now. */
export async function closeSessions(
  tx: Transaction,
  { scope, partitions, owner }: ConsumerSessions,
): Promise<void> {
  const table = tx.store.table('inbox_session')
  const isListed = tx.store.dialect.isOneOf(sql`partition_no`, 'integer', partitions)
  const isOwn = sql`scope = ${scope} and ${isListed} and owner = ${owner}`
  const remove = sql`delete from ${table} where ${isOwn} and position_details is null`
  const leave = sql`update ${table} set owner = ${STOPPED}, position_owner = ${STOPPED} where ${isOwn}`
  if ((await tx.execute(remove)) < partitions.length) await tx.execute(leave)
}
