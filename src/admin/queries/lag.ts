/**
 * The one definition of lag, for `holdfast status`, the studio and the gauge `holdfast_lag_seconds`: the time for
 * which work has been ready without progress.
 *
 * - A wait that the code asked for does not count as lag: a delay, a sleep, a signal, a reply or a child. The message or the
 *   child has a lag of its own.
 * - A step that a live worker runs makes progress, unless it has failed before. Retries do not count as progress.
 * - Every other wait is lag, including a pause and a concurrency limit.
 * - The backlog on a broker is unknown, so the lag of its consumer is the time for which that consumer has
 *   been stopped or rejected.
 * - Work that has failed permanently has no lag. failures.ts counts it.
 *
 * Each outbox, consumer and kind of work is read on its own, so that a large backlog in one cannot hide the
 * lag of another.
 */

import { consumerScope, groupOfSource } from '../../messaging/consumer-id.ts'
import { readGroupStats } from '../../messaging/queue/stats.ts'
import { leaseEnd } from '../../primitives/lease/heartbeat.ts'
import { unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import { IS_IN_FLIGHT, inIndex } from '../../work/rows/conditions.ts'
import { leaseOf } from '../../work/rows/holders.ts'
import { STAGE } from '../../work/rows/rows.ts'
import type { Lag, WorkState } from '../model.ts'
import { toReason } from '../paging/content.ts'
import { countGroups, findKeys, keyRows, mergeGroups } from '../paging/groups.ts'
import type { BoundedReader } from '../paging/reader.ts'
import { readAbsentConsumers } from './absent-consumers.ts'
import { BLOCKED, DELAYED, PARKED, READY } from './delivery.ts'
import { START_REQUESTS } from './missing-code.ts'
import { readWatchedSchedules } from './schedules.ts'
import { readPrepared, readTwoPhase } from './two-phase.ts'
import { REQUESTED, readTopics } from './unattended.ts'
import { itemsChecked, UNFINISHED } from './work-counts.ts'
import { summarizeWork } from './work-summaries.ts'
import { readTypes } from './work-types.ts'
import { readPausedScopes } from './workers.ts'

/** The functions that read lags, each with the name of the Holdfast feature whose tables it needs. */
const PARTS = {
  outbox: ofOutboxes,
  queue: async (reader: BoundedReader) => [...(await ofQueue(reader)), ...(await ofAbsentConsumers(reader))],
  inbox: ofParked,
  'dead-letter': ofRequestedRetries,
  work: async (reader: BoundedReader) => [
    ...(await ofWork(reader)),
    ...(await ofRequestedStarts(reader)),
    ...(await ofSchedules(reader)),
  ],
  'two-phase': ofTwoPhase,
}

export const CONSUMER_STOPPED = 'No process is running the consumer, so any new events stay in the broker'

/**
 * Returns the lags, longest first. If the tables of one feature are unreadable, `read` can return null to
 * skip that feature.
 */
export async function readLags(
  read: (work: (reader: BoundedReader) => Promise<Lag[]>, part: string) => Promise<Lag[] | null>,
): Promise<Lag[]> {
  const lags: Lag[] = []
  for (const [part, work] of Object.entries(PARTS)) lags.push(...((await read(work, part)) ?? []))
  return lags.filter(({ lagMs }) => lagMs > 0).sort((a, b) => b.lagMs - a.lagMs)
}

function lagOf(kind: Lag['kind'], name: string, lagMs: number, why: string, details: Partial<Lag> = {}): Lag {
  const { topic = null } = details
  const subject = topic === null ? `${kind} "${name}"` : `consumer "${name}" of topic "${topic}"`
  return {
    kind,
    name,
    topic,
    subject,
    lagMs,
    why,
    isFailing: false,
    messages: null,
    workId: null,
    ...details,
  }
}

async function ofOutboxes(reader: BoundedReader): Promise<Lag[]> {
  const { store, nowMs } = reader
  // SQLite's outbox has an index on the name only.
  const ready =
    store.dialect.name === 'postgres'
      ? READY
      : { ...READY, columns: ['name'] as const, isPostgresIndex: false }
  const lags: Lag[] = []
  for (const [messages, grouping] of [
    ['ready', ready],
    ['delayed', DELAYED],
  ] as const) {
    for (const { key, oldestAgeMs } of mergeGroups(reader, (await countGroups(reader, grouping)).groups, [
      'name',
    ]))
      lags.push(
        lagOf('outbox', key.name, oldestAgeMs, 'Due messages are waiting for a worker to send them', {
          messages,
        }),
      )
  }
  const { keys } = await findKeys(reader, {
    table: 'outbox_key_queue',
    columns: BLOCKED.columns.toReversed(),
  })
  const blocked = new Map<string, Lag>()
  for (const { name, published_at_ms, topic, error } of await readFirstBlocked(reader, keys)) {
    const lagMs = nowMs - Number(published_at_ms)
    if (topic === null || lagMs <= (blocked.get(name)?.lagMs ?? 0)) continue
    const why = `The broker rejected a message: ${toReason(reader, error ?? 'no reason is recorded', topic)}`
    blocked.set(name, lagOf('outbox', name, lagMs, why, { messages: 'blocked', isFailing: true }))
  }
  return [...lags, ...blocked.values()]
}

/**
 * Returns the first parked message of each partition. The fields are null if the partition has no such
 * message.
 */
async function readFirstBlocked(
  reader: BoundedReader,
  keys: readonly Readonly<Record<'name' | 'partition_no', string>>[],
) {
  if (keys.length === 0) return []
  const { store } = reader
  // Use one subquery per column, because a scalar subquery can return only one.
  const columns = ['published_at_ms', 'topic', 'error'].map(
    (column) => sql`(
      select ${sql.raw(column)}
      from ${store.table('outbox_parked')} as p
      where p.partition_no = g.partition_no
        and p.name = g.name
      order by p.sequence
      limit 1
    ) as ${sql.raw(column)}`,
  )
  return store.read<{ name: string; published_at_ms: unknown; topic: string | null; error: string | null }>(
    sql`select g.name, ${sql.join(columns)} from ${keyRows(reader, ['name', 'partition_no'], keys)}`,
  )
}

async function ofQueue(reader: BoundedReader): Promise<Lag[]> {
  const unread = (await readTopics(reader)).filter(({ groups }) => groups.length === 0)
  const behind = (await readGroupStats(reader.store, 0)).filter(({ oldestAgeMs }) => oldestAgeMs > 0)
  const paused = behind.length === 0 ? [] : await readPausedScopes(reader)
  return [
    ...behind.map(({ topic, group, oldestAgeMs }) => {
      const why = paused.includes(consumerScope({ topic, group }))
        ? 'An operator has paused the consumer'
        : 'Events are waiting for the consumer'
      return lagOf('consumer', group, oldestAgeMs, why, { topic, messages: 'queued' })
    }),
    ...unread.map(({ topic, oldest }) =>
      lagOf('topic', topic, Number(oldest), 'No consumer reads the topic'),
    ),
  ]
}

async function ofAbsentConsumers(reader: BoundedReader): Promise<Lag[]> {
  return (await readAbsentConsumers(reader)).map(({ group, topic, stoppedMs, rejectedMs }) => {
    const why =
      rejectedMs > stoppedMs
        ? 'The broker rejects the consumer, because another store has its position'
        : CONSUMER_STOPPED
    return lagOf('consumer', group, Math.max(stoppedMs, rejectedMs), why, { topic })
  })
}

async function ofParked(reader: BoundedReader): Promise<Lag[]> {
  const { store, maxCount } = reader
  const { groups } = await countGroups(reader, PARKED)
  if (groups.length === 0) return []
  const partitions = groups.map(({ key }) => key)
  const consumers = mergeGroups(reader, groups, ['scope', 'topic'])
  const partitionsPerConsumer = groups.length / consumers.length
  const sample = sql`
    select error
    from ${store.table('inbox_parked')} as p
    where p.partition_no = g.partition_no
      and p.scope = g.scope
      and p.topic = g.topic
    limit ${Math.ceil(maxCount / partitionsPerConsumer)}`
  const errors = await store.read<{ scope: string; topic: string; error: string | null }>(sql`
    select
      g.scope, g.topic,
      (select error from (${sample}) as parked where error is not null limit 1) as error
    from ${keyRows(reader, PARKED.columns, partitions)}`)
  return consumers.map(({ key: { scope, topic }, oldestAgeMs }) => {
    const error = errors.find(
      (row) => row.scope === scope && row.topic === topic && row.error !== null,
    )?.error
    const why = error
      ? `The handler failed and is being retried: ${toReason(reader, error, topic)}`
      : 'Events are waiting behind an earlier event of their key'
    return lagOf('consumer', groupOfSource(scope), oldestAgeMs, why, {
      topic,
      messages: 'parked',
      isFailing: Boolean(error),
    })
  })
}

async function ofRequestedRetries(reader: BoundedReader): Promise<Lag[]> {
  return (await countGroups(reader, REQUESTED)).groups.map(({ key: { source, topic }, oldestAgeMs }) =>
    lagOf(
      'consumer',
      groupOfSource(source),
      oldestAgeMs,
      'A retried dead letter is waiting for the consumer',
      {
        topic,
      },
    ),
  )
}

async function ofRequestedStarts(reader: BoundedReader): Promise<Lag[]> {
  const { groups } = await countGroups(reader, START_REQUESTS)
  const typeOf = await readTypes(
    reader,
    groups.map(({ key }) => key.name),
  )
  return groups.map(({ key: { name }, oldestAgeMs }) =>
    lagOf(
      'work',
      name,
      oldestAgeMs,
      'Work started from SQL or Python is waiting for a worker with this definition',
      {
        subject: `${typeOf(name)} "${name}"`,
      },
    ),
  )
}

/**
 * Returns, for each kind of work, the item that has waited longest and the item that has been failing
 * longest.
 */
async function ofWork(reader: BoundedReader): Promise<Lag[]> {
  const { store, nowMs } = reader
  const { table, dialect } = store
  const keys = (await findKeys(reader, UNFINISHED)).keys
  const inState = (...states: WorkState[]) => keys.filter(({ state }) => states.includes(state as WorkState))
  const kinds = [...new Map(keys.map((key) => [key.name, key])).values()]
  const limit = itemsChecked(reader)
  const oldest = sql`s.state = g.state and s.name = g.name order by s.started_at_ms limit ${limit}`
  const calls = sql`${table('work_call')} as c where c.incarnation = s.incarnation`
  const failure = dialect.name === 'postgres' ? sql`cast(c.failure as json)` : sql`c.failure`

  const waiting = await readEarliest(reader, [
    // Read the items that are due by their time separately from those that an event has woken. Woken items
    // have `poll_at_ms = 0`, so they would sort first and hide the others.
    ...selectEarliest(
      reader,
      kinds,
      sql`s.due_at_ms`,
      sql`
        s.name = g.name and ${inIndex('poll')} and s.poll_at_ms between 1 and ${nowMs}
        order by s.poll_at_ms
        limit 1`,
      sql`s.name = g.name and ${inIndex('poll')} and s.poll_at_ms = 0 limit ${limit}`,
    ),
    // Unread signals count as lag too, because a signal makes its item due only once a runner has read it.
    ...selectEarliest(
      reader,
      kinds,
      sql`(
        select min(e.sent_at_ms)
        from ${table('work_signal')} as e
        where e.incarnation = s.incarnation
          and ${unindexed(sql`e.unread_in = s.name`)}
      )`,
      sql`
        s.id in (
          select work_id
          from ${table('work_signal')}
          where unread_in = g.name
          order by number
          limit ${limit}
        )
        and s.begun = 1
        and ${IS_IN_FLIGHT}`,
    ),
    ...selectEarliest(
      reader,
      kinds,
      sql`s.mismatched_at_ms`,
      sql`s.name = g.name and ${inIndex('mismatched')} and waits_for = 'code' limit ${limit}`,
    ),
    // An item that a dead runner still holds has been ready since that runner's lease expired. If the lease
    // was deleted, use the time of the item's last call as an estimate.
    ...selectEarliest(
      reader,
      kinds,
      sql`coalesce(
        (
          select nullif(${leaseEnd(store)}, 0)
          from ${leaseOf(store, sql`s.holder`)} and l.epoch = s.held_epoch
        ),
        ${dialect.greatest}(
          coalesce(s.claimed_at_ms, s.started_at_ms),
          coalesce((select max(c.began_at_ms) from ${calls}), 0)
        )
      )`,
      sql`s.state = 'running' and s.name = g.name order by s.started_at_ms limit ${limit}`,
      sql`s.name = g.name and ${inIndex('held')} and ended_at_ms is null limit ${limit}`,
    ),
  ])
  const failingSince = sql`(
    select min(
      case
        when c.attempts > 0 and c.failure is not null then cast(${failure} ->> 'sinceMs' as bigint)
        when c.stage = ${STAGE.begun} and c.step = s.interrupted_step and ${inIndex('interrupted')}
        then c.began_at_ms
      end
    )
    from ${calls}
  )`
  const failing = await readEarliest(reader, [
    ...selectEarliest(reader, inState('retrying', 'running', 'compensating'), failingSince, oldest),
    // A queued item can have a failed attempt only if it was woken. Skip the other queued items, which may be
    // a large backlog.
    ...selectEarliest(
      reader,
      inState('queued'),
      failingSince,
      sql`s.name = g.name and ${inIndex('poll')} and s.poll_at_ms = 0 limit ${limit}`,
    ),
  ])
  const longest = (work: WaitingItem[]) =>
    new Map(work.sort((a, b) => b.sinceMs - a.sinceMs).map((item) => [item.name, item])).values()
  const found = [...longest(failing), ...longest(waiting)].sort((a, b) => a.sinceMs - b.sinceMs)
  const summaries = await summarizeWork(
    reader,
    found.map(({ id }) => id),
  )
  return summaries.map(({ id, name, why, type }) => {
    const { sinceMs } = found.find((item) => item.id === id) as WaitingItem
    return lagOf('work', name, nowMs - sinceMs, why, {
      subject: `${type} "${name}"`,
      workId: id,
      isFailing: failing.some((item) => item.id === id),
    })
  })
}

interface WaitingItem {
  readonly id: string
  readonly name: string
  readonly sinceMs: number
}

/** For each key `g` and each range, selects the item `s` with the earliest `since`, if that time has passed. */
function selectEarliest(
  reader: BoundedReader,
  keys: readonly Readonly<Record<'state' | 'name', string>>[],
  since: Sql,
  ...ranges: readonly Sql[]
): Sql[] {
  if (keys.length === 0) return []
  const { store, nowMs } = reader
  // The time and the id are joined into one string, because a scalar subquery can return only one column.
  return ranges.map(
    (range) => sql`
      select
        g.name,
        (
          select since_ms || ' ' || id
          from (select s.id, ${since} as since_ms from ${store.table('work')} as s where ${range}) as checked
          where since_ms < ${nowMs}
          order by since_ms
          limit 1
        ) as found
      from ${keyRows(reader, ['state', 'name'], keys)}`,
  )
}

async function readEarliest({ store }: BoundedReader, selects: readonly Sql[]): Promise<WaitingItem[]> {
  if (selects.length === 0) return []
  const rows = await store.read<{ name: string; found: string | null }>(sql.join(selects, ' union all '))
  return rows.flatMap(({ name, found }) =>
    found === null
      ? []
      : { name, id: found.slice(found.indexOf(' ') + 1), sinceMs: Number.parseInt(found, 10) },
  )
}

async function ofSchedules(reader: BoundedReader): Promise<Lag[]> {
  return (await readWatchedSchedules(reader)).map(({ name, lagMs }) =>
    lagOf('schedule', name, lagMs, 'A due run has not started'),
  )
}

async function ofTwoPhase({ store }: BoundedReader): Promise<Lag[]> {
  const lags = (await readTwoPhase(store)).map(({ log, oldestAgeMs }) =>
    lagOf('two-phase', log, oldestAgeMs, 'A decision has not reached every participant'),
  )
  const { oldestAgeMs } = await readPrepared(store)
  return [...lags, lagOf('two-phase', 'prepared', oldestAgeMs, 'A prepared transaction holds its locks')]
}
