import { hasKind } from '../../sql/analyze.ts'
import type { Diagnosis, RaceAnomaly } from '../report/anomaly.ts'
import type { ExecutedSchedule } from './execution.ts'
import { isSerialOrder } from './schedule-encoding.ts'

export type Fault = Diagnosis & { readonly explanation: string }

export function faultOf(
  anomaly: RaceAnomaly,
  explanation: string,
  text: string,
  responsible: readonly number[] = [],
): Fault {
  return { anomaly, explanation, responsible, advice: [{ text }], cause: anomaly }
}

/**
 * Finds bugs that need no concurrency: a connection that returns to its pool with a transaction, a lock or a
 * setting, or an invariant that fails serially.
 */
export function faultWithoutConcurrency(
  names: readonly string[],
  { run, violated }: ExecutedSchedule,
): Fault | undefined {
  for (const [index, task] of names.entries()) {
    if (run.leftOpen[index] !== undefined)
      return faultOf(
        'transaction left open',
        `${task} returned a connection to its pool inside a transaction, ` +
          'so the next user of the connection continues that transaction',
        'one connection for the whole transaction: ' +
          'pool.connect(), then BEGIN to COMMIT or ROLLBACK on that client, then release(); ' +
          'pool.query() may send each statement over another connection',
        run.steps.flatMap((step) => (step.task === task && hasKind(step, 'begin') ? step.number : [])),
      )
    const left = run.leftStates[index]?.find(({ isFault }) => isFault)
    if (left !== undefined)
      return faultOf(
        'session state left',
        `${task} returned a connection to its pool with ${left.state}, so the next user of the connection inherits it`,
        'pg_advisory_xact_lock or SET LOCAL inside one transaction on one client; ' +
          'pool.query() may send each statement over another connection',
        [left.step],
      )
  }
  if (violated === undefined || !isSerialOrder(run.choices)) return undefined
  const order = [...new Set(run.choices)].map((index) => names[index])
  return faultOf(
    'invariant violated',
    `${violated} without concurrency: ${order.join(', then ')}`,
    'this is not a concurrency bug: correct the invariant, the setup or the tasks',
  )
}
