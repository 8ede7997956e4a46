import { plural } from '../../core/text/plural.ts'
import { printAge } from '../../core/text/print-age.ts'
import { shellWord } from '../../core/text/shell-word.ts'
import { consumerScope, scopeOfSource } from '../../messaging/consumer-id.ts'
import { consumerIdSql } from '../../messaging/consumer-id-sql.ts'
import { outboxOf, outboxSource } from '../../messaging/dead-letters/source.ts'
import { readRejectedConsumers } from '../../messaging/inbox/takeover.ts'
import { isOfOtherStore } from '../../messaging/queue/group-owner.ts'
import { groupPartitions, removedBefore, topicsInLog } from '../../messaging/queue/retention.ts'
import { readGroupStats } from '../../messaging/queue/stats.ts'
import { drainedScopes, readDrainedScopes } from '../../primitives/lease/drained.ts'
import { leaseEnd } from '../../primitives/lease/heartbeat.ts'
import { isPaused } from '../../primitives/lease/pause.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { liveRunnersFrom } from '../../work/rows/holders.ts'
import { USUAL_LAG_MS } from '../model/lag.ts'
import type { Warning } from '../model/overview.ts'
import { countGroups, type Group, type Grouping, keyRows, mergeGroups } from '../paging/groups.ts'
import { type BoundedReader, exactReader } from '../paging/reader.ts'
import { readAbsentConsumers } from './absent-consumers.ts'
import { findOldSnapshot, findStandbyWaits } from './database.ts'
import { findDelayedByDeploys } from './delayed-by-deploys.ts'
import { BLOCKED, DELAYED, PARKED, READY } from './delivery.ts'
import { findEventsWithoutHandler, findStepsWithoutHandler, findWaitingStarts } from './missing-code.ts'
import { findIsolatedReplica } from './replicas.ts'
import { type PreparedStatus, readPrepared, readTwoPhase, type TwoPhaseStatus } from './two-phase.ts'
import { unlessDropped } from './unless-dropped.ts'
import { readPausedScopes } from './workers.ts'

/**
 * The functions that find unattended work, each with the name of the Holdfast feature whose tables it reads.
 */
export const FINDERS: readonly (readonly [string, (reader: BoundedReader) => Promise<Unattended[]>])[] = [
  ['sessions', findStandbyWaits],
  ['outbox', findUnrelayed],
  ['queue', findUnconsumed],
  ['queue', findStoppedConsumers],
  ['queue', findTakenGroups],
  ['inbox', findUnattendedParked],
  ['queue', findUnmatchedTopics],
  ['dead-letter', findUnattendedRetries],
  ['work', findDelayedByDeploys],
  ['inbox', findEventsWithoutHandler],
  ['work', findStepsWithoutHandler],
  ['work', findWaitingStarts],
  ['outbox', findOldSnapshot],
  ['replica', findIsolatedReplica],
]

/** Waiting work that no process handles, or a consumer group whose topic has never had a message. */
export interface Unattended extends Warning {
  /** The age of the oldest waiting item, on the store's clock. Undefined if the age is not recorded. */
  readonly oldestAgeMs?: number | undefined
}

/**
 * Finds waiting work that no process handles. For example, a message is reported if no worker holds the lease
 * of its partition. work-in-flight.ts finds the items without a runner.
 */
export async function readUnattended(store: Store): Promise<Unattended[]> {
  const found: Unattended[] = []
  const reader = await exactReader(store)
  for (const [, find] of FINDERS) found.push(...((await unlessDropped(() => find(reader))) ?? []))
  return [
    ...found,
    ...findOldTwoPhase((await unlessDropped(() => readTwoPhase(store))) ?? [], await readPrepared(store)),
  ]
}

/** Finds due outbox messages in partitions that have no relay. */
async function findUnrelayed(reader: BoundedReader): Promise<Unattended[]> {
  const due = (await countGroups(reader, DELAYED)).groups
    .filter(({ marked }) => marked > 0)
    .map((group) => ({
      ...group,
      count: { value: group.marked, isCapped: group.count.isCapped && group.marked >= group.count.value },
    }))
  const all = [
    ...(await countGroups(reader, READY)).groups,
    ...(await countGroups(reader, BLOCKED)).groups,
    ...due,
  ]
  const unheld = await withoutHolder(reader, all, (key) => [outboxSource(key.name), key.partition_no])
  const rows = mergeGroups(reader, unheld, ['name']).map(toWaiting)
  return rows.map((row) => ({
    kind: 'outbox',
    level: 'warning',
    subject: `outbox "${row.name}"`,
    found: `${waiting(row)} in the outbox "${row.name}", and no worker sends them`,
    advice: 'start a worker, or see its log',
    oldestAgeMs: waitingAgeMs(row),
  }))
}

/**
 * Finds messages of the store queue in partitions that have no consumer. The groups of a `databaseBroker` are
 * left out, because their leases are in the stores of their services.
 */
async function findUnconsumed({ store }: BoundedReader): Promise<Unattended[]> {
  const scope = consumerIdSql.scope(sql`g.group_name`, sql`g.topic`)
  const pending = sql`from ${store.table('queue_pending')} where group_id = g.id and partition_no = p.number`
  const rows = await store.read<Waiting & { topic: string; group_name: string }>(sql`
    select
      topic, group_name,
      sum((select count(*) ${pending})) as messages,
      ${store.dialect.nowMs} - min((select appended_at_ms ${pending} order by log_offset limit 1)) as oldest
    from ${groupPartitions(store)}
      and not ${isOfOtherStore(store)}
      and not ${isHeld(store, scope, sql`p.number`)}
      and ${scope} not in (${drainedScopes(store)})
      and (select min(log_offset) ${pending}) is not null
    group by topic, group_name
    order by topic, group_name`)
  return rows.map((row) => ({
    kind: 'group',
    level: 'warning',
    subject: `consumer "${row.group_name}" of topic "${row.topic}"`,
    found:
      `${waiting(row)} in the topic "${row.topic}" for the consumer "${row.group_name}", ` +
      'and no process is handling them',
    advice:
      'start a process with this consumer, or find out why it is failing; if it is retired, run "holdfast consumers remove"',
    oldestAgeMs: waitingAgeMs(row),
  }))
}

/** Finds consumers that read from a broker, and have been stopped for longer than a normal restart takes. */
async function findStoppedConsumers(reader: BoundedReader): Promise<Unattended[]> {
  return (await readAbsentConsumers(reader))
    .filter(({ stoppedMs }) => stoppedMs > USUAL_LAG_MS)
    .map(({ topic, group, name, stoppedMs }) => ({
      kind: 'consumer',
      level: 'warning',
      subject: `consumer "${group}" of topic "${topic}"`,
      found: `no process has run the consumer "${name}" of "${topic}" for ${printAge(stoppedMs)}`,
      advice: `start a process with this consumer; if it is retired, run "holdfast consumers remove ${shellWord(name)}"`,
      oldestAgeMs: stoppedMs,
    }))
}

/**
 * Finds consumers that a broker rejects with GROUP_TAKEN, because their consumer group belongs to another
 * store.
 */
async function findTakenGroups({ store }: BoundedReader): Promise<Unattended[]> {
  const current = new Map((await readRejectedConsumers(store)).map((row) => [consumerScope(row), row]))
  return [...current.values()].map(({ topic, group, name, mark }) => ({
    kind: 'group-taken',
    level: 'warning',
    subject: `consumer "${group}" of topic "${topic}"`,
    found:
      `the consumer "${name}" of "${topic}" reads nothing, ` +
      `because another store (${mark.slice(0, 8)}) has its position on the broker`,
    advice:
      `if this store replaces the other, copy its records as in the guide "Grow your system", and run "holdfast consumers take-over ${shellWord(name)}"; ` +
      'if the consumer has moved to the other store, finish its retrying events and dead letters here, and deploy without it; ' +
      `otherwise deploy another name; after either deploy, run "holdfast consumers remove ${shellWord(name)}"`,
  }))
}

/** Finds parked inbox messages in partitions that have no consumer. */
async function findUnattendedParked(reader: BoundedReader): Promise<Unattended[]> {
  const { groups } = await countGroups(reader, PARKED)
  const unheld = await withoutHolder(reader, groups, (key) => [
    scopeOfSource(key.scope, key.topic),
    key.partition_no,
  ])
  const rows = mergeGroups(reader, unheld, ['scope', 'topic']).map(toWaiting)
  return rows.map((row) => ({
    kind: 'parked',
    level: 'warning',
    subject: `"${row.scope}" in topic "${row.topic}"`,
    found: `${waiting(row)} for "${row.scope}" in the topic "${row.topic}", and no process is handling them`,
    advice: 'start a process with this consumer; the broker does not deliver parked messages again',
    oldestAgeMs: waitingAgeMs(row),
  }))
}

interface Topic extends Waiting {
  readonly topic: string
  readonly published: unknown
  readonly groups: readonly string[]
}

/**
 * Finds topics that have no consumers or no messages. Counting a long log is expensive, so messages are
 * counted only for topics without consumers.
 */
async function findUnmatchedTopics(reader: BoundedReader): Promise<Unattended[]> {
  const { store, maxCount, maxTotalCount = Infinity } = reader
  const topics = await readTopics(reader)
  const unread = topics.filter(({ groups, oldest }) => groups.length === 0 && oldest !== null)
  const max = Math.min(maxCount, Math.ceil(maxTotalCount / unread.length))
  const rows =
    unread.length === 0
      ? []
      : await store.read<{ topic: string; n: unknown }>(sql`
          select
            g.topic,
            (
              select count(*)
              from (
                select 1
                from ${store.table('queue_message')}
                where topic = g.topic
                  and log_offset >= ${removedBefore(store, sql`g.topic`)}
                limit ${max + 1}
              ) as counted
            ) as n
          from ${keyRows(reader, ['topic'], unread)}`)
  const counts = new Map(rows.map(({ topic, n }) => [topic, Number(n) > max ? `${max}+` : n]))
  return judgeTopics(topics.map((one) => ({ ...one, messages: counts.get(one.topic) ?? 0 })))
}

export async function readTopics({ store }: BoundedReader): Promise<Omit<Topic, 'messages'>[]> {
  const { table, dialect } = store
  const log = sql`from ${table('queue_message')} where topic = known.topic`
  const topics = await store.read<Omit<Topic, 'groups' | 'messages'>>(sql`
    select
      topic,
      case
        when (select min(log_offset) ${log}) is null
        then (select removed from ${table('queue_topic')} where topic = known.topic)
        else 1
      end as published,
      ${dialect.nowMs} - (
        select appended_at_ms ${log} and log_offset >= ${removedBefore(store, sql`known.topic`)}
        order by log_offset
        limit 1
      ) as oldest
    from (select topic from ${topicsInLog(store)} union select topic from ${table('queue_topic')}) as known
    order by topic`)
  const groups = new Map<string, string[]>()
  for (const { topic, group } of await readGroupStats(store, 0))
    groups.set(topic, [...(groups.get(topic) ?? []), group])
  return topics.map((row) => ({ ...row, groups: groups.get(row.topic) ?? [] }))
}

/** Finds topics with messages but no consumers, and topics with consumers but no messages so far. */
export function judgeTopics(topics: readonly Topic[]): Unattended[] {
  return topics.flatMap((topic): Unattended[] => {
    const isPublished = Number(topic.published) > 0
    const similar = topics.filter((other) => other !== topic && isSimilar(other.topic, topic.topic))
    if (topic.groups.length === 0 && Number.parseInt(String(topic.messages), 10) > 0) {
      const read = similar.find((other) => other.groups.length > 0)
      return [
        {
          kind: 'topic',
          level: 'warning',
          subject: `topic "${topic.topic}"`,
          found: `${waiting(topic)} in the topic "${topic.topic}", and no consumer reads it`,
          advice:
            read === undefined
              ? 'start a consumer of this topic, or stop publishing it; a service with its own database can only read these messages through databaseBroker'
              : `the consumer "${read.groups[0]}" reads the topic "${read.topic}": check which of the two topic names is misspelled`,
          oldestAgeMs: waitingAgeMs(topic),
        },
      ]
    }
    if (isPublished) return []
    const published = similar.find((other) => Number(other.published) > 0)
    return topic.groups.map((group) => ({
      kind: 'empty-topic',
      level: published === undefined ? 'note' : 'warning',
      subject: `consumer "${group}" of topic "${topic.topic}"`,
      found: `the consumer "${group}" reads the topic "${topic.topic}", in which nothing has ever been published`,
      advice:
        published === undefined
          ? 'this is normal before the first message; otherwise check that the publisher uses the same topic name'
          : `there are messages in the topic "${published.topic}": check which of the two topic names is misspelled`,
    }))
  })
}

export const REQUESTED: Grouping<'source' | 'topic'> = {
  table: 'dead_letter',
  columns: ['source', 'topic'],
  order: 'failed_at_ms',
  time: 'coalesce(requested_at_ms, failed_at_ms)',
  partial: sql`retry_requested = 1`,
}

/**
 * Finds requested retries of dead letters that cannot run because there is no consumer. Outbox retries need
 * no consumer: they move the message back into the outbox immediately.
 */
async function findUnattendedRetries(reader: BoundedReader): Promise<Unattended[]> {
  const { groups } = await countGroups(reader, REQUESTED)
  const rows = (await withoutHolder(reader, groups, (key) => [scopeOfSource(key.source, key.topic)])).map(
    toWaiting,
  )
  return rows.map(({ source, topic, messages }) => ({
    kind: 'retry',
    level: 'warning',
    subject: `"${source}"`,
    found:
      `the retry of ${plural(String(messages), 'dead letter')} of "${source}" in the topic "${topic}" ` +
      'was requested, and no process is running this consumer',
    advice: 'start a process with this consumer',
  }))
}

/**
 * Warn about two-phase transactions that stay unfinished for this long. They normally take seconds. An old
 * transaction is the only sign of a stopped recovery worker, because that worker holds no lease.
 */
const OLD_TWO_PHASE_MS = 60_000

/** `holdingLocks` counts the prepared transactions of all participants. Without it, only this database is known. */
export function findOldTwoPhase(
  logs: readonly TwoPhaseStatus[],
  prepared: PreparedStatus,
  holdingLocks?: number,
): Unattended[] {
  const open = logs.reduce((sum, log) => sum + log.open, 0)
  const oldestAgeMs = Math.max(prepared.oldestAgeMs, ...logs.map((log) => log.oldestAgeMs))
  const lost = logs.reduce((sum, log) => sum + log.lost, 0)
  if (lost > 0) {
    const found = `a database has lost its part of ${plural(lost, 'two-phase transaction')}`
    const advice = 'see "holdfast two-phase list", repair the data, and run "holdfast two-phase forget"'
    return [{ kind: 'two-phase', level: 'warning', subject: 'two-phase commit', found, advice, oldestAgeMs }]
  }
  if (oldestAgeMs < OLD_TWO_PHASE_MS) return []
  return [
    {
      kind: 'two-phase',
      level: 'warning',
      subject: 'two-phase commit',
      found:
        `two-phase commits are unfinished, the oldest for ${printAge(oldestAgeMs)}: ` +
        `${plural(open, 'decision')} not carried out, ` +
        `${plural(holdingLocks ?? prepared.count, 'prepared transaction')} with locks` +
        (holdingLocks === undefined ? ' in this database' : ''),
      advice:
        'add twoPhase.recovery to a worker and check that every participant is available; ' +
        'see "holdfast two-phase list"',
      oldestAgeMs,
    },
  ]
}

interface Waiting {
  readonly messages: unknown
  readonly oldest: unknown
}

function toWaiting<Column extends string>({ key, count, oldestAgeMs }: Group<Column>) {
  return { ...key, messages: `${count.value}${count.isCapped ? '+' : ''}`, oldest: oldestAgeMs }
}

/**
 * Returns the groups of rows that no worker is responsible for, because their lease is not held. Paused and
 * regularly drained scopes are left out. If `leaseOf` omits the name, any lease in the scope is enough. For
 * an outbox, a worker's membership lease is enough too, because moving messages to the database queue needs
 * no partition lease.
 */
export async function withoutHolder<G extends { readonly key: unknown }>(
  reader: BoundedReader,
  groups: readonly G[],
  leaseOf: (key: G['key']) => [scope: string, name?: string],
): Promise<G[]> {
  if (groups.length === 0) return []
  const { store, nowMs } = reader
  const excused = [...(await readPausedScopes(reader)), ...(await readDrainedScopes(store))]
  const scopes = [...new Set(groups.map(({ key }) => leaseOf(key)[0]))].flatMap((scope) =>
    outboxOf(scope) === undefined ? [scope] : [scope, `${scope}/members`],
  )
  const held = await store.read<{ scope: string; name: string }>(sql`
    select scope, name
    from ${store.table('lease')}
    where ${store.dialect.isOneOf(sql`scope`, 'text', scopes)}
      and ${leaseEnd(store)} > ${nowMs}
    union
    select 'work/' || r.name, ''
    from ${liveRunnersFrom(store)}`)
  return groups.filter(({ key }) => {
    const [scope, name] = leaseOf(key)
    return (
      !excused.includes(scope) &&
      !held.some(
        (lease) =>
          lease.scope === `${scope}/members` ||
          (lease.scope === scope && lease.name === (name ?? lease.name)),
      )
    )
  })
}

function isHeld(store: Store, scope: Sql, partition: Sql): Sql {
  return sql`(
    ${isPaused(store, scope)}
    or exists (
      select 1
      from ${store.table('lease')} as l
      where l.scope = ${scope}
        and l.name = cast(${partition} as text)
        and ${leaseEnd(store)} > ${store.dialect.nowMs}
    )
  )`
}

function waiting(row: Waiting): string {
  return (
    `${plural(String(row.messages), 'message')} ${Number(row.messages) === 1 ? 'has' : 'have'} ` +
    `waited for up to ${printAge(waitingAgeMs(row))}`
  )
}

function waitingAgeMs({ oldest }: Waiting): number {
  return Math.max(0, Number(oldest ?? 0))
}

/**
 * Returns true if one name may be a misspelling of the other: they differ only in case, in separators, or in
 * up to two letters. Names with different digits, such as `v1` and `v2`, are never similar.
 */
export function isSimilar(a: string, b: string): boolean {
  const [short, long] = [a, b].map(plain).sort((x, y) => x.length - y.length) as [string, string]
  if (short.replaceAll(/\D/g, '') !== long.replaceAll(/\D/g, '')) return false
  return distance(short, long) <= (short.length < 8 ? 1 : 2)
}

function plain(name: string): string {
  return name.toLowerCase().replaceAll(/[^\p{L}\p{N}]/gu, '')
}

/** Returns the Levenshtein distance: the number of letters to insert, delete or replace. */
function distance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i)
  for (let i = 1; i <= a.length; i++) {
    const next = [i]
    for (let j = 1; j <= b.length; j++) {
      const replaced = (row[j - 1] as number) + (a[i - 1] === b[j - 1] ? 0 : 1)
      next.push(Math.min(replaced, (row[j] as number) + 1, (next[j - 1] as number) + 1))
    }
    row = next
  }
  return row[b.length] as number
}
