/**
 * Creates, replaces and removes a schedule in the application's transaction. schedules/due-schedules.ts
 * starts its runs.
 */
import { checkArguments } from '../../core/validation/arguments.ts'
import { wakeAfter } from '../../store/orm/call-in.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { execute, query, type Steps } from '../../store/transaction/steps.ts'
import type { NewItem } from '../rows/rows.ts'
import { wakeRunner } from '../rows/wake-runners.ts'
import { nextAtMsOf, selectOpenRun } from './schedule-rows.ts'

/**
 * A run's id consists of the definition's name, the schedule's id and the tick. This limit keeps it below
 * `WORK_ID_LENGTH_MAX`.
 */
export const SCHEDULE_ID_LENGTH_MAX = 200

interface NewSchedule {
  readonly id: string
  readonly cron: string
  readonly timezone: string
}

/**
 * Creates or replaces a schedule. `start` has the checked input of its runs. If the expression and the time
 * zone stay the same, a tick that is already due still runs. If either changes, only future ticks run. If an
 * operator has paused the schedule, it stays paused.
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
  // The WHERE clause keeps the update from replacing a declared schedule, or one of another definition.
  const written = yield* execute(
    tx,
    sql`
      insert into ${table('work_schedule')} as c (
        name, work_name, is_declared, cron, timezone, last_tick_ms, next_at_ms, work_key, input, input_check,
        context, subject, run_id
      )
      values (
        ${name}, ${start.name}, 0, ${cron}, ${timezone}, ${lastTickMs}, ${nextAtMs}, ${start.key},
        ${start.input}, ${start.inputCheck}, ${start.context}, ${start.subject}, ${selectOpenRun(store, name)}
      )
      on conflict (name) do update
      set cron = excluded.cron,
        timezone = excluded.timezone,
        work_key = excluded.work_key,
        subject = excluded.subject,
        input = excluded.input,
        input_check = excluded.input_check,
        context = excluded.context,
        last_tick_ms = case
          when ${hasSameTicks} then c.last_tick_ms
          else ${dialect.greatest}(c.last_tick_ms, excluded.last_tick_ms)
        end,
        next_at_ms = case
          when ${hasSameTicks} then c.next_at_ms
          else coalesce(c.requested_at_ms, excluded.next_at_ms)
        end
      where ${isOf(start.name)}`,
  )
  checkArguments(`schedule "${name}"`, written === 1 || 'another definition has a schedule with this name')
  wakeAfter(tx, () => wakeRunner(store, start.name))
}

/** Returns false if the schedule did not exist. A run that has started continues. */
export function* removeSchedule(tx: Transaction, workName: string, id: string): Steps<boolean> {
  const remove = sql`
    delete from ${tx.store.table('work_schedule')} as c
    where name = ${nameOf(workName, id)}
      and ${isOf(workName)}`
  return (yield* execute(tx, remove)) === 1
}

/**
 * Returns the schedule's name in the store. It includes the definition's name, so that two jobs can both use
 * a customer's id as the id of a schedule.
 */
function nameOf(workName: string, id: string): string {
  return `${workName}/${id}`
}

function isOf(workName: string): Sql {
  return sql`c.is_declared = 0 and c.work_name = ${workName}`
}
