/**
 * A reply that was committed in time wins against a timer, even if its consumer has not run yet. Before a timer
 * fires, the saga therefore takes its replies from the outbox and the queue itself.
 *
 * A broker cannot be searched. If a timer is overdue because no worker ran, the consumer gets time to catch up.
 */
import { isHoldfastError } from '../../core/errors/errors.ts'
import { parseJsonOr } from '../../core/validation/json.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { Guard } from '../journal/journal-statements.ts'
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
  /** The sagas of a runner share one wait for each lease. */
  const waits = new Map<string, { readonly epoch: bigint; readonly ended: Promise<void> }>()
  return async (caller, { owner, leaseEpoch: epoch }, lateMs) => {
    if (route.hasBroker && lateMs > OVERDUE_MS) {
      if (waits.size > WAITS_MAX) waits.clear() // each drain is a new runner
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
          // The consumer reports a malformed reply.
          if (isHoldfastError(error) && !error.code.endsWith('_INVALID')) throw error
        })
    }
  }
}

/** One statement has one snapshot, so it sees a reply that moves from the outbox to the queue. */
function readInTransit(store: Store, { topic, group }: ReplyRoute, key: string) {
  const { table } = store
  const select = (from: string) =>
    sql`select message_id, headers, payload, published_at_ms from ${table(from)} where topic = ${topic} and message_key = ${key}`
  return store.read<{
    message_id: string
    headers: string | null
    payload: string
    published_at_ms: unknown
  }>(
    sql`${select('outbox')} union all ${select('queue_message')} and log_offset in (select log_offset from ${table('queue_pending')}
      where group_id = (select id from ${table('queue_group')} where topic = ${topic} and group_name = ${group}))
      union all ${select('queue_message')} and not exists (select 1 from ${table('queue_group')} where topic = ${topic} and group_name = ${group})
      order by published_at_ms`,
  )
}
