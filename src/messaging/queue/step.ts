/**
 * One step moves committed messages from the outbox to the log, and reads for all subscriptions of a process.
 * On PostgreSQL it is one statement (`queue_step`, in the migrations).
 *
 * Each read continues after the last delivered offset. That position is wrong if the store has lost commits,
 * so a step reports `isLost` in two cases:
 * - The newest delivered message (the tail) is no longer in the log. Offsets may have been reused.
 * - A partition has more pending rows at or before the position than the subscription knows of, which means
 *   that finished messages have reappeared. Counting these rows is expensive, so only a full check does it.
 *   Other checks rely on the `era` instead.
 */

import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { type DueFloor, fromFloor } from '../../primitives/worker/due-floor.ts'
import { WATCH_MS } from '../../primitives/worker/idle-watch.ts'
import { addressOf } from '../../store/notifications.ts'
import { type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { limitReply } from '../../store/transaction/idle-limit.ts'
import { isAboveFloor } from '../outbox/floor.ts'
import { ALL_PARTITIONS, OUTBOX_PARTITIONS } from '../outbox/partitions.ts'
import { addPending, reserveOffsets } from './log.ts'
import { MAX_RETENTION_SQL } from './retention-header.ts'
import { MOVE_MAX, READ_BYTES_MAX } from './step-function.ts'

export interface ReadPosition {
  readonly groupId: bigint
  readonly partition: number
  readonly topic: string
  /** The last delivered offset, or -1. */
  readonly after: bigint
  /** The maximum number of messages to read. */
  readonly limit: number
  /** The number of delivered messages that may still have a pending row. */
  readonly held: number
  /** False if the subscription has read all of its messages before `head.offset`. */
  readonly isWanted: boolean
}

export interface StepRequest {
  /** The name of the outbox from which to move, if any. */
  readonly outbox: string | null
  /** The prefix of the notification that announces a move. */
  readonly sender: string
  /**
   * If true, the step reads new messages for all subscriptions, unless the log still ends at `head.offset`. A
   * step that moves messages from the outbox does this even if the flag is false.
   */
  readonly isSearch: boolean
  readonly isCheck: boolean
  readonly isFull: boolean
  /** The floor for delayed messages, if there is one. */
  readonly floorMs?: number
  /**
   * The end of the log as far as this process has followed it, and the last known `ctid` of the `queue_head`
   * row.
   */
  readonly head: { readonly offset: string; readonly place: string | null }
  readonly tail:
    | { readonly topic: string; readonly offset: bigint; readonly appendedAtMs: SqlValue }
    | undefined
  readonly positions: readonly ReadPosition[]
}

export interface LogRow {
  /** The index of the subscription in `positions`, counted from 1. */
  readonly subscription: number
  readonly log_offset: string | number | bigint
  readonly appended_at_ms: SqlValue
  readonly published_at_ms: SqlValue
  readonly has_random_id: number
  readonly message_id: string
  readonly message_key: string | null
  readonly payload: string
  readonly headers: string | null
  readonly bytes: number
}

export interface StepSummary {
  /**
   * The number of messages moved from the outbox. Null if another transaction has locked the `queue_head`
   * row.
   */
  readonly moved: number | null
  /** True if the move has stopped at a limit. */
  readonly is_more: boolean | null
  readonly is_lost: boolean
  /** The time until the next delayed message is due. Read only if the request has `isCheck`. */
  readonly due_ms: SqlValue
  /** The broker that has replaced the queue, if any. In that case, the step moves no messages. */
  readonly route: string | null
  /**
   * A value that changes whenever the store may have lost commits. Set only on PostgreSQL, if the request has
   * `isCheck`.
   */
  readonly era?: string | null
  /**
   * The values for the next request's `head`. Set only on PostgreSQL, if the request has `outbox` or
   * `isSearch`.
   */
  readonly end_offset?: SqlValue
  readonly head_place?: string | null
}

type Step = readonly [StepSummary, ...LogRow[]]
type Limits = { readonly signal: AbortSignal }

export function step(store: Store, request: StepRequest, limits: Limits): Promise<Step> {
  return (store.dialect.name === 'postgres' ? callStep : stepOnSqlite)(store, request, limits)
}

async function callStep(store: Store, request: StepRequest, limits: Limits): Promise<Step> {
  const { outbox, sender, isSearch, isCheck, isFull, head, tail, positions } = request
  const list = (name: Exclude<keyof ReadPosition, 'topic'>) => `{${positions.map((at) => at[name])}}`
  const rows = await store.autocommit(
    sql`
      select
        subscription, moved, is_more, is_lost, due_ms, route, era, end_offset::text, head_place, log_offset,
        appended_at_ms, published_at_ms, has_random_id, message_id, message_key, payload, headers, bytes
      from ${store.table('queue_step')}(
        outbox_name => ${outbox}::text,
        sender => ${addressOf(store, 'messages') + sender}::text,
        now_ms => ${store.dialect.nowMs},
        due_floor => ${request.floorMs || null}::bigint,
        is_search => ${isSearch}::boolean,
        is_check => ${isCheck}::boolean,
        is_full => ${isFull}::boolean,
        known_offset => ${head.offset}::text::bigint,
        known_place => ${head.place}::text,
        tail_topic => ${tail?.topic ?? null}::text,
        tail_offset => ${tail?.offset ?? null}::bigint,
        tail_at_ms => ${tail?.appendedAtMs ?? null}::bigint,
        groups => ${list('groupId')}::text::bigint[],
        parts => ${list('partition')}::text::integer[],
        topics => ${positions.map((at) => at.topic)}::text[],
        afters => ${list('after')}::text::bigint[],
        limits => ${list('limit')}::text::integer[],
        helds => ${list('held')}::text::integer[],
        wanted => ${list('isWanted')}::text::boolean[]
      )
      where ${limitReply(store)}`,
    limits,
  )
  return rows as unknown as Step
}

/** PostgreSQL: a condition that is true if the log has grown, or if a message is ready to move or soon due. */
export function needsStep(
  store: Store,
  outbox: string | undefined,
  head: StepRequest['head'],
  floor: DueFloor,
): Sql {
  const { table, dialect } = store
  const hasGrown = sql`
    not exists (
      select
      from ${table('queue_head')}
      where ctid = ${head.place}::tid
        and next_offset = ${head.offset}::bigint
    )`
  if (outbox === undefined) return hasGrown
  if (floor.maySink) return sql`true`
  const own = sql`name = ${outbox} and partition_no = p`
  const hasReady = sql`(
    select true
    from ${table('outbox')}
    where ${own}
      and ${isAboveFloor(store, outbox, sql`p`)}
    order by sequence
    limit 1
  )`
  const nextDueMs = sql`(
    select due_at_ms
    from ${table('outbox_later')}
    where ${own}
      ${fromFloor(store, sql`due_at_ms`, floor.ms)}
    order by due_at_ms
    limit 1
  )`
  return sql`
    ${hasGrown}
    or exists (
      select
      from ${sql.raw(ALL_PARTITIONS.postgres)} as p
      where ${hasReady}
        or ${nextDueMs} <= ${dialect.nowMs} + ${WATCH_MS}
    )`
}

const POSITION = [
  { name: 'number', type: 'integer' },
  { name: 'id', type: 'bigint' },
  { name: 'part', type: 'integer' },
  { name: 'last', type: 'bigint' },
  { name: 'held', type: 'integer' },
] as const

/**
 * Runs one step on SQLite, and takes the write lock only if the outbox has messages to move. It always checks
 * for delayed messages and lost commits, because that is cheap here.
 */
async function stepOnSqlite(
  store: Store,
  { outbox, tail, positions }: StepRequest,
  limits: Limits,
): Promise<Step> {
  const { table, dialect } = store
  const [waiting] = await store.read<{ is_ready: number; due_ms: SqlValue }>(sql`
    select
      exists (select 1 from ${table('outbox')} where name = ${outbox}) as is_ready,
      (
        select min(
          (
            select min(due_at_ms)
            from ${table('outbox_later')}
            where partition_no = value
              and name = ${outbox}
          )
        )
        from ${sql.raw(ALL_PARTITIONS.sqlite)}
      ) - ${dialect.nowMs} as due_ms`)
  const move = Number(waiting?.is_ready)
    ? await store.transaction((tx) => moveOnSqlite(tx, outbox), limits)
    : { moved: 0, is_more: false, route: null }
  const summary = { ...move, due_ms: waiting?.due_ms ?? null, is_lost: false }
  if (positions.length === 0) return [summary]

  const given = positions.map((at, i) => [i + 1, at.groupId, at.partition, at.after, at.held])
  const own = sql`from ${table('queue_pending')} where group_id = s.id and partition_no = s.part`
  const isTailLost =
    tail === undefined
      ? sql`0`
      : sql`coalesce(
          (
            select appended_at_ms <> ${tail.appendedAtMs}
            from ${table('queue_message')}
            where topic = ${tail.topic}
              and log_offset = ${tail.offset}
          ),
          (select next_offset <= ${tail.offset} from ${table('queue_head')}),
          1
        )`
  const read = async (tx: Transaction): Promise<Step> => {
    const states = await tx.query<{ number: number; is_lost: number }>(sql`
      select
        number,
        ${isTailLost}
          or not exists (select 1 from ${table('queue_group')} where id = s.id)
          or (select count(*) ${own} and log_offset <= s.last) > s.held as is_lost
      from ${dialect.rowsAs('s', POSITION, given)}
      where is_lost
        or exists (select 1 ${own} and log_offset > s.last)`)
    if (states.some((state) => Number(state.is_lost))) return [{ ...summary, is_lost: true }]
    const rows: LogRow[][] = []
    for (const { number } of states)
      rows.push(await readOnSqlite(tx, Number(number), positions[Number(number) - 1] as ReadPosition))
    return [summary, ...rows.flat()]
  }
  return store.transaction(read, { ...limits, readOnly: true })
}

function readOnSqlite(tx: Transaction, number: number, at: ReadPosition): Promise<LogRow[]> {
  const message = tx.store.table('queue_message')
  const sizes = sql`
    select
      log_offset,
      (
        select octet_length(payload) + coalesce(octet_length(headers), 0)
        from ${message}
        where topic = ${at.topic}
          and log_offset = p.log_offset
      ) as bytes
    from ${tx.store.table('queue_pending')} as p
    where group_id = ${at.groupId}
      and partition_no = ${at.partition}
      and log_offset > ${at.after}
    order by log_offset
    limit ${at.limit}`
  // The window function reads only the sizes of the payloads, so that SQLite loads no payload beyond the
  // limit.
  return tx.query<LogRow>(sql`
    select
      ${number} as subscription,
      cast(m.log_offset as text) as log_offset,
      appended_at_ms, published_at_ms, has_random_id, message_id, message_key, payload, headers, bytes
    from (
      select log_offset, bytes, sum(bytes) over (order by log_offset) - bytes as bytes_before
      from (${sizes})
    ) as found
    cross join ${message} as m
    where m.topic = ${at.topic}
      and m.log_offset = found.log_offset
      and bytes_before < ${READ_BYTES_MAX}`)
}

/**
 * Moves one batch of messages from the outbox to the queue. SQLite's outbox is ordered by sequence alone, so
 * the limits of all partitions are added up to a single limit.
 */
async function moveOnSqlite(tx: Transaction, outbox: string | null) {
  const { table } = tx.store
  const [head] = await tx.query<{ broker: string | null }>(sql`select broker from ${table('queue_head')}`)
  if (head?.broker != null) return { moved: 0, is_more: false, route: head.broker }
  // The inner query reads the sizes of the first messages, and the next one adds them up. The batch ends at
  // the limit of bytes.
  const [batch] = await tx.query<{ count: number; last: SqlValue; seen: number }>(sql`
    select count(*) as count, max(sequence) as last, max(seen) as seen
    from (
      select sequence, sum(bytes) over (order by sequence) - bytes as bytes_before, count(*) over () as seen
      from (
        select sequence, octet_length(payload) as bytes
        from ${table('outbox')}
        where name = ${outbox}
        order by sequence
        limit ${OUTBOX_PARTITIONS * MOVE_MAX.messages}
      )
    )
    where bytes_before < ${OUTBOX_PARTITIONS * MOVE_MAX.bytes}`)
  const moved = Number(batch?.count)
  const { first, nowMs } = await reserveOffsets(tx, moved)
  const rows = sql`from ${table('outbox')} where name = ${outbox} and sequence <= ${batch?.last ?? null}`
  const expiresAtMs = sql`${nowMs} + ${sql.raw(MAX_RETENTION_SQL)}`
  const columns = sql`
    published_at_ms, partition_no, has_random_id, topic, message_id, message_key, payload, headers`
  await tx.execute(sql`
    insert into ${table('queue_message')} (log_offset, appended_at_ms, expires_at_ms, ${columns})
    select ${first} + row_number() over (order by sequence) - 1, ${nowMs}, ${expiresAtMs}, ${columns}
    ${rows}`)
  await tx.execute(addPending(tx.store, sql`m.log_offset >= ${first}`))
  await failpoint('queue.move.copied')
  await tx.execute(sql`delete ${rows}`)
  return {
    moved,
    is_more: moved === OUTBOX_PARTITIONS * MOVE_MAX.messages || moved < Number(batch?.seen),
    route: null,
  }
}
