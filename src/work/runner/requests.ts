/** How a runner handles the starts that SQL or Python have requested. See start-requests.ts. */
import { HoldfastError } from '../../core/errors/errors.ts'
import { sql } from '../../store/sql/sql.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import { never } from '../replay/active-calls.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { SET_BEHIND } from '../rows/ordered.ts'
import type { RefusedStart } from '../rows/refused-start.ts'
import { checkRequest } from '../start/start-requests.ts'

/**
 * Runs in place of the code of an item whose start request the definition has rejected, and throws the
 * reason. The request is validated again first, because it may be valid by now, for example if an operator
 * retries the item after a deploy. In that case, the validated input is stored and the item is parked, so
 * that it is claimed like a new item and its limits apply.
 */
export async function runRefusedStart(
  run: WorkRun,
  definition: ResolvedDefinition,
  refused: RefusedStart,
): Promise<never> {
  if (refused.takenId !== undefined) {
    const reason = 'it was started with another name or input'
    throw new HoldfastError('WORK_ID_TAKEN', { ...run.subject, id: refused.takenId, reason })
  }
  if (refused.deaths !== undefined && run.row.retryId === null) {
    const message = `a worker died ${refused.deaths} times while it validated this input, probably for lack of memory`
    throw new HoldfastError('PAYLOAD_INVALID', {
      subject: `input of ${definition.kind} "${definition.name}"`,
      issues: [{ path: '$', message }],
      remedy: 'a retry validates it again',
    })
  }
  const { store } = run.env
  const { input, inputHash, inputCheck, key, subject, keyConcurrency, keyRate, order } = await checkRequest(
    store,
    definition,
    {
      ...refused,
      trace: null,
    },
  )
  if (run.over) return never()
  run.addStatement((tx) =>
    tx.execute(sql`
      update ${store.table('work')}
      set input = ${input},
        input_hash = ${inputHash},
        input_check = ${inputCheck},
        work_key = ${key},
        subject = ${subject},
        key_concurrency = ${keyConcurrency},
        key_rate = ${keyRate},
        begun = 0${order ? sql`, order_number = started_at_ms * 1000, ${SET_BEHIND}` : sql``}
      where id = ${run.id}`),
  )
  await run.park(Math.max(run.env.nowMs(), run.row.startedAtMs + (refused.options.delayMs ?? 0)))
  return never()
}
