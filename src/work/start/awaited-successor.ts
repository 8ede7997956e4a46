/** An ordered job holds its key while it runs, so it would wait in vain for a later job of that key. */
import { HoldfastError } from '../../core/errors/errors.ts'
import { unindexed } from '../../store/sql/planner.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { runningStep } from '../attempts/single-attempt.ts'

/** Returns undefined unless the caller is an ordered job. Otherwise rejects if the job `id` waits behind it. */
export function refuseAwaitedSuccessor(store: Store, id: string): Promise<void> | undefined {
  const attempt = runningStep.get()
  const isOrdered = attempt?.run.env.definition.options.ordered && attempt.isOwnStore(store)
  return isOrdered && !attempt.hasEnded ? refuseIfBehind(store, id, attempt.workId) : undefined
}

async function refuseIfBehind(store: Store, id: string, callerId: string): Promise<void> {
  const isBehind = unindexed(sql`
    s.name = caller.name and s.work_key = caller.work_key
    and s.is_behind = 1 and s.ended_at_ms is null
    and caller.is_behind = 0 and caller.ended_at_ms is null`)
  const rows = await store.read(sql`
    select 1
    from ${store.table('work')} as s, ${store.table('work')} as caller
    where s.id = ${id}
      and caller.id = ${callerId}
      and ${isBehind}`)
  if (rows.length > 0)
    throw new HoldfastError('CONFIG_INVALID', {
      subject: `result of job "${id}"`,
      problems: [
        'it waits behind the job that awaits it, because both have the same ordered key; start it without awaiting its result',
      ],
    })
}
