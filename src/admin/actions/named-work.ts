import { chainOf, parseError } from '../../core/error-record.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { SignalArguments } from '../../work/definition/handles.ts'
import { currentState } from '../../work/rows/current-state.ts'
import { isReply } from '../../work/saga/message-step.ts'
import { workHandle } from '../../work/start/handle.ts'
import type { WorkSummary } from '../model.ts'
import { TYPE } from '../queries/work-types.ts'

export type FoundWork = Pick<WorkSummary, 'id' | 'name' | 'type' | 'state'> & {
  readonly hasProgress: unknown
}

/**
 * Returns the items in the order of `ids`. Does not read their journals, so it is cheap enough for polling.
 * @throws WORK_NOT_FOUND if an item does not exist, or if `names` is set and does not contain its name
 */
export async function findWork(
  store: Store,
  ids: readonly string[],
  names?: readonly string[],
): Promise<FoundWork[]> {
  const rows = await store.read<FoundWork>(
    sql`
    select id, name, ${TYPE} as type, ${currentState(store)} as state,
      case when progress is not null then 1 end as "hasProgress"
    from ${store.table('work')} as s
    where ${store.dialect.isOneOf(sql`id`, 'text', ids)}`,
  )
  const found = new Map(rows.map((item) => [item.id, item]))
  return ids.map((id) => {
    const item = found.get(id)
    if (item === undefined || names?.includes(item.name) === false)
      throw new HoldfastError('WORK_NOT_FOUND', { id })
    return item
  })
}

/** If the item waits for a step that its service lacks, returns that service's message. */
export async function findMissingStep(store: Store, id: string): Promise<string | undefined> {
  const [call] = await store.read<{ failure: string }>(sql`
    select failure
    from ${store.table('work_call')}
    where incarnation = (select incarnation from ${store.table('work')} where id = ${id})
      and attempts > 0
      and lacks_handler = 1
    limit 1`)
  return call && chainOf(parseError(call.failure)).find(({ code }) => code === 'HANDLER_MISSING')?.message
}

/** Sends a signal from outside the application. Returns false if the saga can no longer receive it. */
export async function sendSignal(
  on: Store | Transaction,
  id: string,
  ...[name, payload, options]: SignalArguments
): Promise<boolean> {
  checkArguments('signalSaga', !isReply(name) || 'the name must not begin with "reply:"')
  return 'store' in on
    ? workHandle(on.store, id).signal(on, name, payload, options)
    : workHandle(on, id).signal(name, payload, options)
}
