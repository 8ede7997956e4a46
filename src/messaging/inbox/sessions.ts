/**
 * The statements of `inbox_session`, whose row says who reads a partition, and on Kafka and NATS how far it has been read.
 *
 * A consumer that stops cleanly deletes the row. If the row has a position, it only empties `owner`. A row that still has
 * an owner therefore shows a crash (crash-records.ts).
 *
 * Release 0.1.0 knows no positions, so the stored one falls behind while it reads. It replaces `owner` but not
 * `position_owner`, and a position counts only while both are equal.
 */
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import type { GroupPosition, LogPlace, StoredPosition } from '../broker/broker.ts'

const STOPPED = ''

export interface ConsumerSession {
  /** `inbox/<group>/<topic>`, the scope of the lease. */
  readonly scope: string
  readonly partition: number
  readonly owner: string
}

interface SessionRow {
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

/** Records that `owner` reads the partition. Call it under the partition's lease. */
export async function openSession(
  tx: Transaction,
  session: ConsumerSession,
  inbox: { readonly retentionMs: number; readonly serverRun: number | undefined },
): Promise<{ hasCrashed: boolean; stored: StoredPosition | undefined }> {
  const row = await readSession(tx, session)
  const hasCrashed = row !== undefined && row.owner !== STOPPED
  const text = row?.position_owner === row?.owner ? row?.position_details : null
  await writeOwner(tx, session, text != null)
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

async function readSession(
  tx: Transaction,
  { scope, partition }: ConsumerSession,
): Promise<SessionRow | undefined> {
  const table = tx.store.table('inbox_session')
  const [row] = await tx.query<SessionRow>(sql`
    select
      owner, position_owner, position_offset, position_details,
      ${tx.store.dialect.nowMs} - position_at_ms as age_ms,
      (select max(position_offset) from ${table} where scope = ${scope}) as furthest_offset
    from ${table}
    where scope = ${scope}
      and partition_no = ${partition}`)
  return row
}

async function writeOwner(
  tx: Transaction,
  { scope, partition, owner }: ConsumerSession,
  keepsPosition: boolean,
): Promise<void> {
  const position = keepsPosition
    ? sql`position_owner = excluded.owner`
    : sql`position_owner = null, position_offset = null, position_details = null, position_at_ms = null`
  await tx.execute(sql`
    insert into ${tx.store.table('inbox_session')} (scope, partition_no, owner)
    values (${scope}, ${partition}, ${owner})
    on conflict (scope, partition_no) do update
    set owner = excluded.owner, ${position}`)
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

/** Records that the owner has stopped reading, and keeps any position. Has no effect if another owner reads now. */
export async function closeSession(tx: Transaction, session: ConsumerSession): Promise<void> {
  const { scope, partition, owner } = session
  const table = tx.store.table('inbox_session')
  const isOwn = sql`scope = ${scope} and partition_no = ${partition} and owner = ${owner}`
  const remove = sql`delete from ${table} where ${isOwn} and position_details is null`
  const leave = sql`update ${table} set owner = ${STOPPED}, position_owner = ${STOPPED} where ${isOwn}`
  if ((await tx.execute(remove)) === 0) await tx.execute(leave)
}
