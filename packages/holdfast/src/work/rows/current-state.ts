/** Derives the changes of state that need no write. See docs/design/work-row.md. */
import { isLeased } from '../../primitives/lease/heartbeat.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { leaseOf } from './holders.ts'
import { STAGE } from './rows.ts'
import type { WorkState } from './states.ts'
import { IS_TIMED } from './tables.ts'

/** Returns the `WorkState` of the item with the alias `s`. */
export function currentState(store: Store): Sql {
  const { nowMs } = store.dialect
  return sql`(case when s.state = 'running' then case
      when not exists (select 1 from ${leaseOf(store, sql`s.holder`)} and ${isLeased(store)}) then 'queued'
      when ${awaitsRetry(store)} then 'retrying' else 'running' end
    when ${IS_TIMED} and s.poll_at_ms <= ${nowMs} then 'queued' else s.state end)`
}

/** Returns the `WorkWait` of the item with the alias `s`, or null. */
export function currentWait(store: Store): Sql {
  return sql`(case when s.ended_at_ms is not null then null
    when s.held_epoch is not null and ${awaitsRetry(store)} then 'retry' else s.waits_for end)`
}

/** A runner keeps an item in memory during a short delay, so only the call's row shows it. */
function awaitsRetry({ table, dialect }: Store): Sql {
  return sql`exists (select 1 from ${table('work_call')} as c where c.incarnation = s.incarnation and c.attempts > 0
    and c.stage < ${sql.raw(String(STAGE.compensated))} and c.due_at_ms > ${dialect.nowMs})`
}

/** Returns the states in which an item can be while its column `state` has this value. */
export function statesOf(stored: WorkState): readonly WorkState[] {
  if (stored === 'running') return [stored, 'retrying', 'queued']
  return stored === 'scheduled' || stored === 'waiting' ? [stored, 'queued'] : [stored]
}
