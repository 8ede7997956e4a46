/**
 * An application without an HTTP server is either a standalone worker or a script. A script must not run the pending
 * work, because its code may be unreleased and its database the production's. The worker therefore starts only once
 * the application has called `enableShutdownHooks`, which a worker needs in any case.
 */
import type { Internals } from '../../api/internals.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { after } from '../../core/time/timer.ts'
import { sql } from '../../store/sql/sql.ts'
import { liveRunnersFrom } from '../../work/rows/holders.ts'
import { checkWaits } from '../../work/start/results.ts'

const NOT_STARTED =
  'the worker has not started, because this application has no HTTP server and may be a script; to run jobs, sagas and ' +
  'consumers here, call app.enableShutdownHooks() or pass autostart: true, and otherwise pass autostart: false'

/** How long the application has to call `enableShutdownHooks`, before Holdfast explains why nothing runs. */
const EXPLAIN_MS = 1_000

/** Explains why no work runs, while the worker waits for the shutdown hooks. Returns a function that ends the wait. */
export function explainWait({ store, log }: Internals): () => void {
  let isWaiting = true
  const explanation = after(store.clock, EXPLAIN_MS, () => log.warn(NOT_STARTED))

  // A script may wait for work that another process runs. Without such a process, it would wait forever.
  checkWaits(store, EXPLAIN_MS, async (id) => {
    if (!isWaiting) return undefined
    const unattended = await store.read(sql`
      select 1 as found
      from ${store.table('work')} as s
      where id = ${id}
        and ended_at_ms is null
        and not exists (select 1 from ${liveRunnersFrom(store)} and r.name = s.name)`)
    if (unattended.length === 0 || !isWaiting) return undefined
    const problems = [`no process runs "${id}", which stays pending: ${NOT_STARTED}`]
    return new HoldfastError(
      'CONFIG_INVALID',
      { subject: 'HoldfastModule', problems },
      { outcome: 'unknown' },
    )
  })
  return () => {
    isWaiting = false
    explanation.cancel()
  }
}
