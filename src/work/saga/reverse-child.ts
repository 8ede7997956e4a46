/** Compensates a child saga for its parent. */

import { readOnPrimary } from '../../store/on-primary.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { SignalPrecondition } from '../journal/preconditions.ts'
import type { CompensationCause } from '../replay/cancellation.ts'
import { neverAborted } from '../replay/compensate.ts'
import { retryStatement } from '../replay/retry-statement.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { insertDecision } from '../rows/call-statements.ts'
import { IS_IN_FLIGHT } from '../rows/conditions.ts'
import { withdrawFailedChildren } from '../rows/failed-children.ts'
import { decodeOutputIfKept } from '../rows/job-result.ts'
import { type CallRow, JOB_CALL } from '../rows/rows.ts'
import { CANCEL, CHILD_STUCK, cancelChild, endOfChild } from '../rows/signals.ts'
import type { WorkState } from '../rows/states.ts'
import { setWoken } from '../rows/wake-runners.ts'
import { wakeRunners } from '../start/local-runners.ts'

export interface Child {
  readonly id: string
  readonly incarnation: number
  readonly isJob: boolean
}

/**
 * Cancels the child and waits for it to end. If the child has completed and `reopens` is set, makes it run
 * its own compensations. Without `reopens`, returns the child's result for the parent's `compensate`
 * function. Returns false if nothing remains to be compensated.
 * @throws if the child is stuck or cannot be compensated. The parent then becomes stuck.
 */
export async function reverseChild(
  run: WorkRun,
  child: Child,
  row: CallRow,
  { reopens }: { readonly reopens: boolean },
): Promise<false | { result: unknown }> {
  if (row.outcome === 'done' && !reopens) return { result: decodeOutputIfKept(row.result) }
  const { store } = run.env
  // Write through the journal, which rejects the write if this runner has lost the parent. Otherwise a late
  // request could reach the child that the parent has started again after an operator's retry.
  const ask = async (work: (tx: Transaction) => Promise<unknown>): Promise<void> => {
    run.addStatement(work)
    await run.durable()
    wakeRunners(store)
  }
  for (;;) {
    const { wakeCount } = run.activity
    const found = await retryStatement(run, 'read a child saga', () => readChild(store, child))
    // A failover can lose what was just read. The parent's next write then fails, even if it only parks the parent.
    if (found?.proof !== undefined) run.writer.dependOn([found.proof])
    if (found === undefined && row.outcome === 'done')
      throw new Error(
        `saga "${child.id}" has completed but no longer exists; compensate it by hand, then skip this step`,
      )
    if (found === undefined || found.state === 'failed' || found.state === 'cancelled')
      return remainsOf(child, found)
    if (found.state === 'stuck')
      throw new Error(`saga "${child.id}" is stuck; resolve that child saga, then retry its parent`)
    if (found.state === 'completed') {
      if (!reopens) return { result: decodeOutputIfKept(found.output) }
      if (Number(found.pivots) > 0)
        throw new Error(
          `saga "${child.id}" has passed its pivot or confirmed a reservation; pass a compensate option to s.child, then retry`,
        )
      await ask((tx) => reopen(tx, child))
    } else if (found.proof === undefined) await ask((tx) => cancelChild(tx, child.id))
    else if (run.activity.wakeCount === wakeCount)
      await run.activity.wait(undefined, { for: 'child', name: child.id }, neverAborted())
  }
}

/**
 * Returns what the parent must still compensate after its child has failed or was cancelled. A saga has
 * compensated itself, so nothing remains. A job keeps whatever its attempts have done.
 */
function remainsOf({ isJob }: Child, found?: { readonly effects: unknown }): false | { result: undefined } {
  return isJob && Number(found?.effects) > 0 && { result: undefined }
}

/**
 * Reads the child's state, and the signal that is the `proof` of what the parent relies on. For a child that has ended
 * or is stuck, this is the signal that tells the parent so. For any other child, it is its cancellation.
 */
async function readChild(store: Store, { id, incarnation }: Child) {
  const pivots = sql`
    select count(*)
    from ${store.table('work_call')} as c
    where c.incarnation = s.incarnation
      and kind in ('pivot', 'confirm')
      and outcome = 'done'`
  const effectsOfJob = sql`
    select count(*)
    from ${store.table('work_call')} as c
    where c.incarnation = s.incarnation
      and position = ${JOB_CALL.position}
      and outcome <> 'refused'`
  const isProof = sql`
    e.incarnation = case when ${IS_IN_FLIGHT} then s.incarnation else s.parent_incarnation end
      and e.name = case
        when ${IS_IN_FLIGHT} then cast(${CANCEL} as text)
        when phase = 'stuck' then ${CHILD_STUCK}
        else ${endOfChild(incarnation)}
      end`
  const [found] = await readOnPrimary<ChildRow>(
    store,
    sql`
    select
      state, output, (${pivots}) as pivots, (${effectsOfJob}) as effects, e.incarnation, e.number, e.sent_at_ms
    from ${store.table('work')} as s
    left join ${store.table('work_signal')} as e on ${isProof}
    where s.id = ${id}
      and s.incarnation = ${incarnation}
    order by e.number desc
    limit 1`,
  )
  return found && { ...found, proof: proofIn(found) }
}

interface ChildRow extends Record<'pivots' | 'effects' | 'incarnation' | 'number' | 'sent_at_ms', unknown> {
  readonly state: WorkState
  readonly output: string | null
}

function proofIn({ incarnation, number, sent_at_ms }: ChildRow): SignalPrecondition | undefined {
  if (number === null) return undefined
  return { incarnation: Number(incarnation), number: Number(number), sentAtMs: Number(sent_at_ms) }
}

async function reopen(tx: Transaction, { id, incarnation }: Child): Promise<void> {
  const error = { name: 'Parent', message: 'its parent has compensated it' }
  const changed = await tx.execute(sql`
    update ${tx.store.table('work')}
    set phase = 'compensating',
      ended_at_ms = null,
      output = null,
      ${setWoken(tx.store)},
      cancel = 1,
      reason = ${JSON.stringify(error)}
    where id = ${id}
      and incarnation = ${incarnation}
      and phase = 'completed'`)
  const cause: CompensationCause = { kind: 'cancelled', error: { ...error, headline: error.message } }
  if (changed === 0) return
  await insertDecision(tx, incarnation, JSON.stringify(cause))
  await withdrawFailedChildren(tx, id)
}
