/**
 * Lists waiting messages. The message tables have no index for these lists, because another index would slow
 * down publishing. A list therefore reads only the first messages (the "head") of each partition.
 */

import { partitionOf } from '../../messaging/broker/partition.ts'
import { scopeOfSource } from '../../messaging/consumer-id.ts'
import { consumerIdSql } from '../../messaging/consumer-id-sql.ts'
import { outboxOf } from '../../messaging/dead-letters/source.ts'
import { OUTBOX_PARTITIONS } from '../../messaging/outbox/partitions.ts'
import { KEY_QUEUE_PREFIX } from '../../messaging/outbox/relay/relay-statements.ts'
import { groupPartitions } from '../../messaging/queue/retention.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { MessageAddress } from '../input.ts'
import type { MessageDetails, MessageQuery, MessageState, Page, WaitingMessage } from '../model.ts'
import {
  headlineSql,
  limited,
  type MessageContent,
  messageContent,
  toErrorView,
  toReason,
} from '../paging/content.ts'
import { findKeys, hasIndex } from '../paging/groups.ts'
import { allOf, type BoundedReader, bytewise, countRows, numberOrNull, unionOf } from '../paging/reader.ts'
import { type PageRequest, type PositionedRow, RANGES_MAX } from '../paging/scan.ts'
import { readPage } from '../paging/search.ts'
import { DELAYED, PARKED, READY } from './delivery.ts'
import { withoutHolder } from './unattended.ts'
import { readPausedScopes } from './workers.ts'

/** The states of the messages that are still in the outbox. */
const IN_OUTBOX: readonly string[] = ['ready', 'blocked', 'delayed']

type Filter = MessageQuery['filter']

interface MessageViewRow extends PositionedRow {
  readonly source: string
  readonly topic: string
  readonly partition_no: number
  readonly place: unknown
  readonly message_id: string
  readonly message_key: string | null
  readonly since_ms: unknown
  readonly due_ms: unknown
  readonly failures: number
  readonly error: string | null
  readonly request: WaitingMessage['request']
}

const COLUMNS = sql`
  source, topic, partition_no, place, message_id, message_key, since_ms, due_ms, failures, error, request`

export async function listMessages(
  reader: BoundedReader,
  filter: Filter,
  request: PageRequest,
): Promise<Page<WaitingMessage>> {
  const { store, maxCount } = reader
  const { state, source, topic, key } = filter
  const [exact, search] = filter.match === 'exact' ? [filter.search] : [undefined, filter.search]
  const all = await findHeads(reader, filter)
  const heads = all.slice(0, RANGES_MAX)
  const first = (limit: number) =>
    unionOf(heads.map((head) => sql`${selectOf(store, state)} where ${head} limit ${limit}`))
  const isCut =
    heads.length < all.length ||
    (heads.length > 0 &&
      (await countRows(reader, sql`select 1 from (${first(maxCount + 1)}) as heads`)).isCapped)
  const where = allOf(
    source !== undefined && sql`source = ${source}`,
    topic !== undefined && sql`topic = ${topic}`,
    key !== undefined && sql`message_key = ${key}`,
    exact !== undefined && sql`(message_key = ${exact} or message_id = ${exact})`,
  )
  // Adding 10^15 pads the position to a fixed width, so that the ids sort in numeric order.
  const id = bytewise(
    store,
    sql`(1000000000000000 + place) || ' ' || source || ' ' || topic || ' ' || message_id`,
  )
  const page = await readPage<MessageViewRow>(
    reader,
    {
      from: sql`(
        select *, ${id} as id
        from (${first(isCut ? Math.floor(maxCount / heads.length) : maxCount)}) as heads
      )`,
      time: 'since_ms',
      ranges: heads.length === 0 ? [] : [where],
      isOldestFirst: true,
      search:
        search === undefined
          ? undefined
          : {
              text: search,
              plain: ['message_id', 'message_key'],
              error: headlineSql(reader, sql`error`),
              errorColumns: ['error'],
              kind: 'payload',
              name: 'topic',
            },
    },
    COLUMNS,
    request,
  )
  const notes = [
    isCut &&
      `This list covers only the first ${state} messages of each partition, at most ${maxCount.toLocaleString('en')} in all.`,
    page.note,
  ]
  return {
    ...page,
    items: await describe(reader, state, page.items),
    total: { ...page.total, isCapped: isCut || (search !== undefined && page.total.isCapped) },
    note: notes.filter(Boolean).join(' ') || null,
  }
}

/**
 * Reads the message at a position in a partition. Also checks the message id, because a database that was
 * restored from a backup can reuse a position for another message.
 */
export async function showMessage(
  reader: BoundedReader,
  [state, source, topic, partition, place, messageId]: MessageAddress,
): Promise<MessageDetails | null> {
  const isOwn = allOf(IN_OUTBOX.includes(state) && sql`name = ${outboxOf(source) ?? ''}`)
  const [row] = await reader.store.read<MessageViewRow & MessageContent>(sql`
    select ${COLUMNS}, ${limited('payload')}, ${limited('headers')}
    from (${selectOf(reader.store, state)} where ${isOwn}) as s
    where source = ${source}
      and topic = ${topic}
      and partition_no = ${partition}
      and place = ${BigInt(place)}
      and message_id = ${messageId}`)
  if (row === undefined) return null
  const [message] = await describe(reader, state, [row])
  const error = row.error === null ? null : toErrorView(reader, row.error, topic)
  return { ...(message as WaitingMessage), error, ...messageContent(reader, row) }
}

function selectOf({ table }: Store, state: MessageState): Sql {
  const common = sql`select topic, partition_no, message_id, message_key, payload, headers`
  const outbox = sql`${common}, 'outbox/' || name as source, published_at_ms as since_ms`
  const unfailed = sql`0 as failures, cast(null as text) as error, cast(null as text) as request`
  switch (state) {
    case 'ready':
      return sql`
        ${outbox}, sequence as place, cast(null as bigint) as due_ms, ${unfailed}
        from ${table('outbox')}`
    case 'delayed':
      return sql`${outbox}, id as place, due_at_ms as due_ms, ${unfailed} from ${table('outbox_later')}`
    case 'blocked': {
      const dueAtMs = sql`(
        select due_at_ms
        from ${table('outbox_key_queue')} as l
        where l.key_queue = m.key_queue
          and l.name = m.name
      )`
      // A request for a retry sets the due time to 1.
      return sql`
        ${outbox},
        sequence as place,
        attempts as failures,
        error,
        case when attempts > 0 and ${dueAtMs} = 1 then 'retry' end as request,
        case when attempts > 0 and ${dueAtMs} > 1 then ${dueAtMs} end as due_ms
        from ${table('outbox_parked')} as m`
    }
    case 'parked':
      return sql`
        ${common},
        scope as source,
        parked_at_ms as since_ms,
        sequence as place,
        attempt - 1 as failures,
        error,
        request,
        case when attempt > 1 or error is not null then due_at_ms end as due_ms
        from ${table('inbox_parked')}`
    case 'queued':
      return sql`
        select
          g.topic, p.partition_no, message_id, message_key, payload, headers,
          ${consumerIdSql.source(sql`group_name`)} as source,
          p.appended_at_ms as since_ms,
          p.log_offset as place,
          cast(null as bigint) as due_ms,
          ${unfailed}
        from ${table('queue_group')} as g
        join ${table('queue_pending')} as p on p.group_id = g.id
        join ${table('queue_message')} as m on m.topic = g.topic and m.log_offset = p.log_offset`
  }
}

/** Returns the index ranges to read for the filter, each as an SQL condition with an ORDER BY clause. */
async function findHeads(reader: BoundedReader, filter: Filter): Promise<Sql[]> {
  const { state, source, topic, key } = filter
  if (state === 'queued') return findPending(reader, filter)
  if (state === 'parked')
    return (await findKeys(reader, PARKED)).keys
      .filter((at) => at.scope === (source ?? at.scope) && at.topic === (topic ?? at.topic))
      .map(
        (at) =>
          sql`
            partition_no = ${Number(at.partition_no)} and scope = ${at.scope} and topic = ${at.topic}
            order by key_queue, sequence`,
      )
  const home = key === undefined ? undefined : partitionOf(key, OUTBOX_PARTITIONS)
  if (state === 'blocked') {
    const { keys } = await findKeys(reader, { table: 'outbox_parked', columns: ['partition_no'] })
    return home === undefined
      ? keys.map((at) => sql`partition_no = ${Number(at.partition_no)} order by sequence`)
      : [
          sql`key_queue = ${KEY_QUEUE_PREFIX + key} order by name, sequence`,
          sql`partition_no = ${home} and key_queue <> ${KEY_QUEUE_PREFIX + key} order by sequence`,
        ]
  }
  const grouping = state === 'ready' ? READY : DELAYED
  const order = sql.raw(`order by ${grouping.order}`)
  if (!hasIndex(reader, grouping)) return [sql`1 = 1 ${order}`]
  return (await findKeys(reader, grouping)).keys
    .filter(
      (at) =>
        (source === undefined || at.name === outboxOf(source)) &&
        (home === undefined || Number(at.partition_no) === home),
    )
    .map((at) => sql`name = ${at.name} and partition_no = ${Number(at.partition_no)} ${order}`)
}

async function findPending({ store }: BoundedReader, { source, topic }: Filter): Promise<Sql[]> {
  const where = allOf(
    source !== undefined && sql`${consumerIdSql.source(sql`group_name`)} = ${source}`,
    topic !== undefined && sql`topic = ${topic}`,
  )
  const partitions = await store.read<Record<'id' | 'number', string>>(sql`
    select g.id, p.number
    from ${groupPartitions(store)}
      and ${where}
      and (
        select min(log_offset)
        from ${store.table('queue_pending')}
        where group_id = g.id
          and partition_no = p.number
      ) is not null
    order by g.id, p.number
    limit ${RANGES_MAX + 1}`)
  return partitions.map(
    (at) => sql`g.id = ${at.id} and p.partition_no = ${Number(at.number)} order by p.log_offset`,
  )
}

async function describe(
  reader: BoundedReader,
  state: MessageState,
  rows: readonly MessageViewRow[],
): Promise<WaitingMessage[]> {
  const unheld = await withoutHolder(
    reader,
    rows.map((key) => ({ key })),
    ({ source, topic, partition_no }) => [
      IN_OUTBOX.includes(state) ? source : scopeOfSource(source, topic),
      String(partition_no),
    ],
  )
  const paused = rows.length === 0 ? [] : await readPausedScopes(reader)
  const reasonOf = ({ error, topic }: MessageViewRow) =>
    error === null ? null : toReason(reader, error, topic)
  return rows.map((row) => ({
    id: JSON.stringify([
      state,
      row.source,
      row.topic,
      Number(row.partition_no),
      String(row.place),
      row.message_id,
    ] satisfies MessageAddress),
    state,
    source: row.source,
    topic: row.topic,
    key: row.message_key,
    messageId: row.message_id,
    sinceMs: Number(row.since_ms),
    dueAtMs: numberOrNull(row.due_ms),
    attempts: Number(row.failures),
    reason: reasonOf(row),
    request: row.request,
    why:
      !IN_OUTBOX.includes(state) && paused.includes(scopeOfSource(row.source, row.topic))
        ? `An operator has paused the consumer "${row.source}".${row.error === null ? '' : ` The handler had failed: ${reasonOf(row)}`}`
        : explainMessageState(
            state,
            { ...row, error: reasonOf(row) },
            !unheld.some(({ key }) => key === row),
            reader.nowMs,
          ),
  }))
}

function explainMessageState(
  state: MessageState,
  { source, error, failures, due_ms }: MessageViewRow,
  isHeld: boolean,
  nowMs: number,
): string {
  const worker = IN_OUTBOX.includes(state) ? 'worker' : 'consumer'
  if (state === 'delayed' && Number(due_ms) > nowMs)
    return 'The message was published with a delay that has not passed.'
  if (!isHeld)
    return `No ${worker} of "${source}" is running. The message is waiting for a worker or a drain.`
  if (error !== null || failures > 0)
    return (
      `${state === 'blocked' ? 'The broker rejected the message' : 'The handler failed'}, ` +
      `and the ${worker} will retry: ${error ?? 'no reason is recorded'}`
    )
  if (state === 'blocked' || state === 'parked')
    return 'The message is waiting behind a failed message with the same key.'
  return `The ${worker} of "${source}" has not finished this message yet.`
}
