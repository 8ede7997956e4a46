/**
 * If a reply has committed before a saga's timeout, the saga must get the reply and not the timeout, even if the
 * reply's consumer has not run yet. Before a timer fires, the saga therefore reads its replies from the outbox and the
 * queue itself.
 *
 * A broker cannot be searched like that. If replies travel through one, and a timer is overdue because no
 * worker ran, the saga first waits for `CATCH_UP_MS`, so that the consumer can catch up.
 */
import { isHoldfastError } from '../../core/errors/errors.ts'
import { parseJsonOr } from '../../core/validation/json.ts'
import { readOnPrimary } from '../../store/on-primary.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { Guard } from '../journal/claim-guard.ts'
import { deliverReply, replyKey } from './message-step.ts'

const OVERDUE_MS = 1_000
const CATCH_UP_MS = 5_000
const WAITS_MAX = 100

interface ReplyRoute {
  readonly topic: string
  readonly group: string
  readonly hasBroker: boolean
}

export function createReplyCollector(
  store: Store,
  route: ReplyRoute,
): (caller: string, guard: Guard, lateMs: number) => Promise<void> {
  /**
   * The wait for the consumer, by runner. A runner waits only once under each lease, and all its sagas share
   * that wait.
   */
  const waits = new Map<string, { readonly epoch: bigint; readonly ended: Promise<void> }>()
  return async (caller, { owner, leaseEpoch: epoch }, lateMs) => {
    if (route.hasBroker && lateMs > OVERDUE_MS) {
      if (waits.size > WAITS_MAX) waits.clear() // each drain is a new runner, and adds an entry
      if (waits.get(owner)?.epoch !== epoch)
        waits.set(owner, { epoch, ended: store.clock.sleep(CATCH_UP_MS) })
      await waits.get(owner)?.ended
    }
    for (const row of await readInTransit(store, route, replyKey(caller))) {
      const reply = {
        id: row.message_id,
        headers: Object(parseJsonOr(row.headers ?? '{}', {})),
        payload: parseJsonOr(row.payload, null),
        publishedAtMs: Number(row.published_at_ms),
      }
      await store
        .transaction((tx) => deliverReply(tx, reply))
        .catch((error: unknown) => {
          // Ignore a malformed reply here. The consumer of the replies will report it.
          if (isHoldfastError(error) && !error.code.endsWith('_INVALID')) throw error
        })
    }
  }
}

/**
 * Reads the replies with this key that their consumer has not handled yet. It uses one statement, and so one
 * snapshot, in order not to miss a reply that is moving from the outbox to the queue.
 */
function readInTransit(store: Store, { topic, group }: ReplyRoute, key: string) {
  const { table } = store
  const select = (from: string) =>
    sql`
      select message_id, headers, payload, published_at_ms
      from ${table(from)}
      where topic = ${topic}
        and message_key = ${key}`
  const groupRow = sql`${table('queue_group')} where topic = ${topic} and group_name = ${group}`
  const pendingOffsets = sql`
    select log_offset
    from ${table('queue_pending')}
    where group_id = (select id from ${groupRow})`
  // The queries of this union read the outbox, the messages that are pending for the group, and all retained
  // messages if the group does not exist yet.
  return readOnPrimary<{
    message_id: string
    headers: string | null
    payload: string
    published_at_ms: unknown
  }>(
    store,
    sql`
      ${select('outbox')}
      union all
      ${select('queue_message')} and log_offset in (${pendingOffsets})
      union all
      ${select('queue_message')} and not exists (select 1 from ${groupRow})
      order by published_at_ms`,
  )
}
