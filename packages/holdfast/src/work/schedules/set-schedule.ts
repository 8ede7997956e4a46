/** Creates, replaces and removes a schedule in the application's transaction. schedules/due-schedules.ts starts its runs. */
import { checkArguments } from '../../core/validation/arguments.ts'
import { wakeAfter } from '../../store/orm/call-in.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { execute, query, type Steps } from '../../store/transaction/steps.ts'
import type { NewItem } from '../rows/rows.ts'
import { wakeRunner } from '../rows/wake-runners.ts'
import { nextAtMsOf, selectOpenRun } from './schedule-rows.ts'

/** With the name of the definition and the tick, this leaves the id of a run below its limit. */
export const SCHEDULE_ID_LENGTH_MAX = 200

interface NewSchedule {
  readonly id: string
  readonly cron: string
  readonly timezone: string
}

/**
 * `start` has the checked input of the runs. A schedule whose ticks stay the same keeps a tick that is due. A new
 * expression has no ticks before now. An operator's pause stays.
 * @throws CONFIG_INVALID if another definition has a schedule with the same name
 */
export function* setSchedule(
  tx: Transaction,
  start: NewItem,
  { id, cron, timezone }: NewSchedule,
): Steps<void> {
  const { store } = tx
  const { table, dialect } = store
  const name = nameOf(start.name, id)
  const [clock] = yield* query<{ now_ms: unknown }>(tx, sql`select ${dialect.nowMs} as now_ms`)
  const lastTickMs = Number(clock?.now_ms)
  const nextAtMs = nextAtMsOf({ cron, timezone, lastTickMs, requestedAtMs: null })
  const hasSameTicks = sql`c.cron = excluded.cron and c.timezone = excluded.timezone`
  const written = yield* execute(
    tx,
    sql`insert into ${table('work_schedule')} as c (name, work_name, is_declared, cron, timezone, last_tick_ms, next_at_ms, work_key, input, input_check, context, run_id)
      values (${name}, ${start.name}, 0, ${cron}, ${timezone}, ${lastTickMs}, ${nextAtMs}, ${start.key}, ${start.input},
        ${start.inputCheck}, ${start.context}, ${selectOpenRun(store, name)})
      on conflict (name) do update set cron = excluded.cron, timezone = excluded.timezone,
        work_key = excluded.work_key, input = excluded.input, input_check = excluded.input_check, context = excluded.context,
        last_tick_ms = case when ${hasSameTicks} then c.last_tick_ms else ${dialect.greatest}(c.last_tick_ms, excluded.last_tick_ms) end,
        next_at_ms = case when ${hasSameTicks} then c.next_at_ms else coalesce(c.requested_at_ms, excluded.next_at_ms) end
      where ${isOf(start.name)}`,
  )
  checkArguments(`schedule "${name}"`, written === 1 || 'another definition has a schedule with this name')
  wakeAfter(tx, () => wakeRunner(store, start.name))
}

/** Returns false if the schedule did not exist. A run that has started goes on. */
export function* removeSchedule(tx: Transaction, workName: string, id: string): Steps<boolean> {
  const remove = sql`delete from ${tx.store.table('work_schedule')} as c where name = ${nameOf(workName, id)} and ${isOf(workName)}`
  return (yield* execute(tx, remove)) === 1
}

/** Each definition has its own ids, so that two jobs can both use that of a customer. */
function nameOf(workName: string, id: string): string {
  return `${workName}/${id}`
}

function isOf(workName: string): Sql {
  return sql`c.is_declared = 0 and c.work_name = ${workName}`
}
