/**
 * A retried attempt finds the work that its earlier attempts have started. If it awaits that work, it may be polling,
 * and the old result would make it fail forever.
 */
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import type { SagaHandle } from '../definition/handles.ts'
import { IS_REPLAYED } from '../rows/call-statements.ts'
import { setWoken, wakeRunner } from '../rows/wake-runners.ts'
import type { Started } from './insert-starts.ts'

type Kind = Pick<ResolvedDefinition, 'kind' | 'name' | 'code'>

/** Makes the start of `run`. It repeats a job that has ended, and passes over failed work that may have been undone. */
export async function startForRun(
  store: Store,
  { kind, name, code }: Kind,
  start: () => Promise<Started>,
): Promise<Started> {
  for (;;) {
    const started = await start()
    if (!started.isRepeat) return started
    const hasFailed = started.phase === 'failed'
    if (hasFailed && (typeof code === 'function' || code.onFailure !== undefined)) continue
    if (kind === 'job' && (hasFailed || started.phase === 'completed')) await runAgain(store, name, started)
    return started
  }
}

/** Returns the `result` of a start's handle. A job that has returned nothing has no answer that could be out of date. */
export function freshResult<Output>(
  store: Store,
  { kind, name }: Kind,
  started: Started,
  result: SagaHandle<Output>['result'],
): SagaHandle<Output>['result'] {
  if (!started.isRepeat || kind !== 'job' || started.phase !== 'completed') return result
  let reopened: Promise<void> | undefined
  return async (options) => {
    reopened ??= result(options).then((earlier) =>
      earlier === undefined ? undefined : runAgain(store, name, started),
    )
    await reopened
    return result(options)
  }
}

/**
 * Runs a job that has ended once more, for an attempt that polls it. The job keeps its idempotency key and its named
 * transactions, as if a failover had lost its end.
 */
async function runAgain(store: Store, name: string, { id, incarnation = 0 }: Started): Promise<void> {
  const { table } = store
  await store.transaction(
    async (tx) => {
      const reopened = await tx.execute(sql`
        update ${table('work')}
        set phase = 'forward',
          epoch = epoch + 1,
          ${setWoken(store)},
          output = null,
          reason = null,
          cause = null,
          ended_at_ms = null,
          deadline_at_ms = null,
          kept_ms = 0,
          begun = 0,
          dedup = null
        where id = ${id}
          and incarnation = ${incarnation}
          and phase in ('completed', 'failed')
          and held_epoch is null
          and is_erased = 0`)
      if (reopened > 0)
        await tx.execute(
          sql`delete from ${table('work_call')} where incarnation = ${incarnation} and ${IS_REPLAYED}`,
        )
    },
    { isolation: 'read-committed', urgent: true },
  )
  wakeRunner(store, name)
}
