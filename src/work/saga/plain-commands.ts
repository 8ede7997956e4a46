/**
 * Keeps a compensation behind its command if its handler has no barrier, so that a declined card is not refunded.
 *
 * Each consumer records what has become of a command: an idempotency record with the scope `command/<step>/plain`, the
 * saga's id, the group as its `phase`, and the result `applied` or `failed`. It outlives a purged dead letter.
 *
 * A compensation follows the command of its own group. If that group does not read the command's topic, it follows those
 * of all groups that do. Unlike a barrier, this never skips a compensation, because the failed handler may have called
 * another system.
 */
import type { Message } from '../../messaging/broker/broker.ts'
import { type ConsumerId, inboxSource, parseConsumerScope } from '../../messaging/consumer-id.ts'
import { usesBroker } from '../../messaging/inbox/consumer-life-cycle.ts'
import { STEP_RETENTION_MS } from '../../participant/participant.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { MESSAGE_HEADERS, stepMessageId } from './message-step.ts'

type SagaMessage = Pick<Message, 'headers' | 'publishedAtMs'>

/**
 * - `applied`: a handler without a barrier has committed.
 * - `barrier`: a `sagaHandler` has committed or declined.
 * - `failed`: the command is or was a dead letter.
 * - `pending`: the command is queued, or is being retried.
 * - `unknown`: the group has no handler for the command, has never received it, or has no record of it any more.
 */
export type Fate = 'applied' | 'barrier' | 'failed' | 'pending' | 'unknown'

/** A broker does not say whether it still has a command, so a compensation waits this long for it. */
const BROKER_WAIT_MS = 3_600_000

/** Returns the statement that records the fate of a command. */
export function recordFate(
  { table, dialect }: Store,
  group: string,
  { headers }: Pick<Message, 'headers'>,
  fate: 'applied' | 'failed',
): Sql {
  const { saga, step } = callOf(headers)
  return sql`
    insert into ${table('idempotency_record')} (scope, id, phase, epoch, result, recorded_at_ms, retention_ms)
    values (${scopeOf(step)}, ${saga}, ${group}, 0, ${fate}, ${dialect.nowMs}, ${BigInt(STEP_RETENTION_MS)})
    on conflict (scope, id, phase) do update
    set result = excluded.result, recorded_at_ms = excluded.recorded_at_ms`
}

export interface CommandFates {
  /** The fates of the command in the groups that this compensation follows. */
  readonly followed: ReadonlyMap<string, Fate>
  /** Its fates in all groups of this store. */
  readonly all: ReadonlyMap<string, Fate>
}

export async function readFates(
  tx: Transaction,
  { group, topic }: ConsumerId,
  compensation: SagaMessage,
): Promise<CommandFates> {
  const all = await readRecords(tx, compensation)
  if (!['applied', 'barrier'].includes(all.get(group) ?? '')) {
    const commandTopic = compensation.headers[MESSAGE_HEADERS.commandTopic] ?? topic
    for (const [other, fate] of await readUnrecorded(tx, commandTopic, compensation))
      if (!all.has(other)) all.set(other, fate)
  }
  const own = all.get(group)
  return { all, followed: own === undefined ? all : new Map([[group, own]]) }
}

/** A barrier's record wins, because a command that has failed can be retried. */
async function readRecords(tx: Transaction, { headers }: SagaMessage): Promise<Map<string, Fate>> {
  const { saga, step } = callOf(headers)
  const rows = await tx.query<Record<'scope' | 'phase' | 'result', string>>(sql`
    select scope, phase, result
    from ${tx.store.table('idempotency_record')}
    where scope in (${scopeOf(step)}, ${`command/${step}/do`})
      and id = ${saga}
    order by scope desc`)
  return new Map(
    rows.map(({ scope, phase, result }) =>
      scope === scopeOf(step)
        ? [phase, result as Fate]
        : [parseConsumerScope(result)?.group ?? result, 'barrier'],
    ),
  )
}

/**
 * Looks for the command among the events of each group that reads its topic. The queue has no index of ids, so an
 * unhandled command counts as queued while its group has any event from before the compensation.
 */
async function readUnrecorded(
  tx: Transaction,
  topic: string,
  { headers, publishedAtMs }: SagaMessage,
): Promise<[group: string, fate: Fate][]> {
  const { table, dialect } = tx.store
  const { saga, step } = callOf(headers)
  const id = stepMessageId(saga, step, 'do')
  const source = sql`(${inboxSource('')} || c.group_name)`
  const sentAtMs = BigInt(Math.trunc(publishedAtMs))
  const isDead = sql`
    select 1 from ${table('dead_letter')} where source = ${source} and topic = ${topic} and message_id = ${id}`
  const isHandled = sql`
    select 1 from ${table('idempotency_record')} where scope = ${source} and id = ${id} and phase = ${topic}`
  const isParked = sql`
    select 1 from ${table('inbox_parked')} where message_id = ${id} and scope = ${source} and topic = ${topic}`
  const isBehind = sql`
    select 1
    from ${table('queue_pending')}
    where group_id = (select id from ${table('queue_group')} where topic = ${topic} and group_name = c.group_name)
      and appended_at_ms < ${sentAtMs}`
  const rows = await tx.query<{ group_name: string; fate: Fate }>(sql`
    select
      group_name,
      case
        when exists (${isDead}) then 'failed'
        when exists (${isHandled}) then 'unknown'
        when exists (${isParked}) or exists (${isBehind}) then 'pending'
        when ${usesBroker(tx.store)} and ${dialect.nowMs} - ${sentAtMs} < ${BROKER_WAIT_MS} then 'pending'
        else 'unknown'
      end as fate
    from ${table('consumer')} as c
    where topic = ${topic}`)
  return rows.map((row) => [row.group_name, row.fate])
}

function scopeOf(step: string): string {
  return `command/${step}/plain`
}

function callOf(headers: Message['headers']): { saga: string; step: string } {
  return { saga: headers[MESSAGE_HEADERS.saga] ?? '', step: headers[MESSAGE_HEADERS.step] ?? '' }
}
