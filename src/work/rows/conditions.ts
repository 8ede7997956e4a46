/** SQL about `work` that several statements share. What an index or a function repeats can change only with a migration. */

import { type Sql, sql } from '../../store/sql/sql.ts'
import { JOB_RETENTION_MS, WORK_RETENTION_MS } from './rows.ts'

/**
 * An expression in the unique index `work_dedup`. It has a value while new starts with the same `dedup_key`
 * must conflict with this item: always for a unique key, and for a debounce key until the item begins.
 * Otherwise it is null, which never conflicts.
 */
export const TAKES_STARTS =
  "(case when dedup = 'unique' then 0 when dedup = 'debounce' and begun = 0 then 1 end)"

/**
 * The conditions of the partial indexes of `work`. To use one of these indexes, a statement must include its
 * condition.
 *
 * Some conditions have a part that is always true, such as `urgency >= 0`. Only the statements that repeat
 * this part can use the index. The statistics of a queue are usually wrong, so the planner could otherwise
 * choose an index with which a statement scans a whole backlog.
 */
const INDEXED = {
  poll: 'poll_at_ms is not null and urgency >= 0',
  urgency: 'poll_at_ms is not null and priority >= 0',
  ready: 'poll_at_ms is not null and work_key is not null and is_ready = 1',
  unready: 'poll_at_ms is not null and work_key is not null and is_ready = 0',
  throttled: 'poll_at_ms is not null and is_ready = 2',
  deadline:
    'deadline_at_ms is not null and poll_at_ms is not null and urgency < 10000 ' +
    "and (begun = 1 or coalesce(dedup, 'unique') = 'unique')",
  state: 'state is not null',
  timed: "state in ('scheduled', 'waiting')",
  held: "held_epoch is not null and phase <> 'forward'",
  key: "work_key > ''",
  keyLimits: 'coalesce(key_concurrency, key_rate) is not null',
  dedupKey: "dedup_key > ''",
  dedup: 'dedup is not null and ended_at_ms is null',
  line: 'is_behind is not null and (ended_at_ms is null or held_epoch is not null)',
  marks: '(is_unseen = 1 or (is_behind = 0 and ended_at_ms is not null and held_epoch is null))',
  mismatched: 'mismatched_at_ms is not null',
  interrupted: 'interruptions >= 3',
}

/** Returns the condition that selects a partial index of `work`. */
export function inIndex(name: keyof typeof INDEXED): Sql {
  return sql.raw(INDEXED[name])
}

/** The SQLSTATEs with which `work_assert` stops the COMMIT that follows it. */
export const REFUSED_CALL = { stale: '55H01', conflict: '55H02' }

/**
 * How long an ended item is kept. A failed item (it has a `cause`) is kept for its `failure_retention_ms`, or by
 * default for at least 30 days. Any other item is kept for its `retention_ms`. That defaults to one day for a completed
 * job, and otherwise to 30 days.
 */
export const RETENTION = `(case
  when cause is not null and failure_retention_ms is not null then failure_retention_ms
  when cause is not null and retention_ms > ${WORK_RETENTION_MS} then retention_ms
  when cause is not null then ${WORK_RETENTION_MS}
  when retention_ms is not null then retention_ms
  when kind = 'job' and phase = 'completed' then ${JOB_RETENTION_MS}
  else ${WORK_RETENTION_MS} end)`

export const WORK_EXPIRES = `ended_at_ms + ${RETENTION} + kept_ms`

const ARMED = 'next_at_ms is not null and paused_by is null'

/** Matches the schedules that will run again. Uses the index `work_schedule_next`. */
export const IS_ARMED = sql.raw(ARMED)

/** Matches the items whose state becomes `queued` at their due time. */
export const IS_TIMED = inIndex('timed')

/** Matches the items that a runner executes or must load, now or later. */
export const IS_IN_FLIGHT = sql.raw("phase in ('forward', 'compensating')")

/**
 * The assignments that clear an item's waiting state. Use them if a cancellation or an operator ends the item
 * without a runner.
 */
export const NOT_PARKED = sql.raw(
  'due_at_ms = null, parked_at_ms = null, waits_for = null, waits = null, ' +
    'mismatched_at_ms = null, interruptions = 0',
)
