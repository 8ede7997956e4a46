import { HoldfastError } from '../../../core/errors/errors.ts'
import { checkArguments } from '../../../core/validation/arguments.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'
import { currentState } from '../../../work/rows/current-state.ts'
import { isReply } from '../../../work/saga/message-step.ts'
import { type SignalArguments, sagaHandle } from '../../../work/start/handle.ts'
import type { SagaSummary } from '../model.ts'

export type FoundSaga = Pick<SagaSummary, 'id' | 'name' | 'state'>

/**
 * Returns the sagas in the order of `ids`. Does not read their journals, so it is cheap enough for polling.
 * @throws SAGA_NOT_FOUND if a saga does not exist, or if `names` is set and does not contain its name
 */
export async function findSagas(
  store: Store,
  ids: readonly string[],
  names?: readonly string[],
): Promise<FoundSaga[]> {
  const rows = await store.read<FoundSaga>(
    sql`select id, name, ${currentState(store)} as state from ${store.table('saga')} as s where ${store.dialect.isOneOf(sql`id`, 'text', ids)}`,
  )
  const found = new Map(rows.map((saga) => [saga.id, saga]))
  return ids.map((sagaId) => {
    const saga = found.get(sagaId)
    if (saga === undefined || names?.includes(saga.name) === false)
      throw new HoldfastError('SAGA_NOT_FOUND', { sagaId })
    return saga
  })
}

/** Sends a signal from outside the application. Returns false if the saga can no longer receive it. */
export async function sendSignal(
  on: Store | Transaction,
  id: string,
  ...[name, payload, options]: SignalArguments
): Promise<boolean> {
  checkArguments('signalSaga', !isReply(name) || 'the name must not begin with "reply:"')
  return 'store' in on
    ? sagaHandle(on.store, id).signal(on, name, payload, options)
    : sagaHandle(on, id).signal(name, payload, options)
}
