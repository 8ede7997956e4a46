/**
 * A callback may have switched to a role that cannot even see Holdfast's schema. PostgreSQL resolves a name before it
 * runs a statement, so the switch back needs a statement of its own.
 */
import { type Sql, sql } from './sql.ts'

/**
 * Returns the statement that must precede a call of `fence_check` or `work_receipt`. It switches to `role`, and leaves the
 * previous role in a setting, from which the function restores it.
 */
export function switchToRole(role: string | undefined): Sql {
  const own = sql`cast(${role ?? null} as text)`
  return sql`/*NO LOAD BALANCE*/
    select set_config('holdfast.role', current_setting('role'), true) as previous,
      case when current_user <> ${own} then set_config('role', ${own}, true) end as own`
}
