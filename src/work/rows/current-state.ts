/**
 * An item's state can change without a write: its delay passes, or its runner's lease expires. This file
 * derives the current state from the stored one. See docs/design/jobs.md.
 */
import { isLeased } from '../../primitives/lease/heartbeat.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { IS_TIMED } from './conditions.ts'
import { leaseOf } from './holders.ts'
import { STAGE } from './rows.ts'
import type { WorkState } from './states.ts'

/** Returns the `WorkState` of the item with the alias `s`. */
export function currentState(store: Store): Sql {
  const { nowMs } = store.dialect
  const hasLiveHolder = sql`exists (select 1 from ${leaseOf(store, sql`s.holder`)} and ${isLeased(store)})`
  return sql`
    (case
      when s.state = 'running' then case
        when not ${hasLiveHolder} then 'queued'
        when ${awaitsRetry(store)} then 'retrying'
        else 'running'
      end
      when ${IS_TIMED} and s.poll_at_ms <= ${nowMs} then 'queued'
      else s.state
    end)`
}

/** Returns the `WorkWait` of the item with the alias `s`, or null. */
export function currentWait(store: Store): Sql {
  return sql`(
    case
      when s.ended_at_ms is not null then null
      when s.held_epoch is not null and ${awaitsRetry(store)} then 'retry'
      else s.waits_for
    end
  )`
}

/**
 * Returns the condition that a call of the item `s` waits for its next attempt. During a short delay, the
 * item stays in its runner's memory and its own row says `running`. Only the call's row shows the wait.
 */
function awaitsRetry({ table, dialect }: Store): Sql {
  return sql`exists (
    select 1
    from ${table('work_call')} as c
    where c.incarnation = s.incarnation
      and c.attempts > 0
      and c.stage < ${sql.raw(String(STAGE.compensated))}
      and c.due_at_ms > ${dialect.nowMs}
  )`
}

/** Returns the states in which an item can be while its column `state` has this value. */
export function statesOf(stored: WorkState): readonly WorkState[] {
  if (stored === 'running') return [stored, 'retrying', 'queued']
  return stored === 'scheduled' || stored === 'waiting' ? [stored, 'queued'] : [stored]
}
