import { type FoundSaga, findSagas, sendSignal } from '../../admin/api/actions/named-work.ts'
import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { anySignal } from '../../core/time/abort.ts'
import { after } from '../../core/time/timer.ts'
import { checkArguments, isCount, isName, show } from '../../core/validation/arguments.ts'
import { encodeForeign } from '../../core/validation/codec.ts'
import { TEN_YEARS_MS } from '../../core/validation/option-schemas.ts'
import { parseOptionalJson } from '../../primitives/thrift/exact-json.ts'
import { cancelSaga, readSaga, signalSaga, startSaga, type WireSaga } from '../../primitives/thrift/idl.ts'
import type { Store } from '../../store/store.ts'
import type { AnySaga } from '../../work/definition/definition.ts'
import { SAGA_ID_LENGTH_MAX } from '../../work/rows/rows.ts'
import { isInFlight } from '../../work/rows/states.ts'
import { checkSignal } from '../../work/start/declared-signals.ts'
import { sagaHandle } from '../../work/start/handle.ts'
import { startAlone } from '../../work/start/start.ts'
import { startRequestedId } from '../../work/start/start-requests.ts'
import { firstLine } from './exceptions.ts'
import { handler, type MethodHandler } from './handler.ts'
import { DURATION_MAX_MS } from './options.ts'

/** Returns the Thrift methods for `sagas`. Clients cannot see other sagas in the same store. */
export function sagaHandlers(store: Store, sagas: readonly AnySaga[]): MethodHandler[] {
  const byName = new Map(sagas.map((saga) => [saga.name, saga]))

  async function find(id: string): Promise<FoundSaga> {
    checkArguments('saga', isName('id', id, 500))
    const read = () => findSagas(store, [id], [...byName.keys()])
    const [info] = await read().catch(async (error: unknown) => {
      if (!isHoldfastError(error, 'SAGA_NOT_FOUND')) throw error
      // The client may just have committed the start, before any worker has seen it.
      return findRequested(id, read)
    })
    return info as FoundSaga
  }

  /** A database that is down delays no other, but the saga is reported as missing only if all have answered. */
  async function findRequested(id: string, read: () => Promise<FoundSaga[]>): Promise<FoundSaga[]> {
    const sources = new Set([store, ...sagas.flatMap(({ hooks }) => hooks?.otherStores ?? [])])
    const searches = [...sources].map(async (source) => {
      await startRequestedId({ source, target: store }, byName, id)
      return read()
    })
    return Promise.any(searches).catch(({ errors }: AggregateError) => {
      throw errors.find((error) => !isHoldfastError(error, 'SAGA_NOT_FOUND')) ?? errors[0]
    })
  }

  /** Waits until the saga has ended or is stuck. */
  async function describeEnd({ id, name }: FoundSaga, signal: AbortSignal): Promise<WireSaga> {
    try {
      const output = await sagaHandle(store, id).result({ signal })
      const outputJson =
        byName.get(name)?.hooks?.outputJson(output as never) ?? encodeForeign('output', output)
      return { id, name, state: 'completed', outputJson }
    } catch (error) {
      if (isHoldfastError(error, 'SAGA_CANCELLED'))
        return { id, name, state: 'cancelled', message: firstLine(error.details.reason) }
      if (isHoldfastError(error, 'SAGA_STUCK'))
        return { id, name, state: 'stuck', message: firstLine(error.details.reason) }
      if (isHoldfastError(error, 'RESULT_DROPPED'))
        return { id, name, state: 'completed', message: firstLine(errorText(error)) }
      if (!isHoldfastError(error, 'SAGA_FAILED')) throw error
      const { message, step, reason, details } = error.details.error
      const detailsJson = details && JSON.stringify(details)
      return { id, name, state: 'failed', message: firstLine(message), step, reason, detailsJson }
    }
  }

  return [
    handler(startSaga, async ({ name, id, inputJson, timeoutMs: limit }) => {
      const saga = byName.get(name)
      checkArguments('startSaga', saga !== undefined || `the server does not offer the saga ${show(name)}`)
      // The id makes a repeated call harmless. With debounce, the key does that.
      if (saga?.options.debounce === undefined)
        checkArguments('startSaga', isName('id', id, SAGA_ID_LENGTH_MAX))
      const timeoutMs = limit === undefined ? undefined : Number(limit)
      checkArguments('startSaga', timeoutMs === undefined || isCount('timeoutMs', timeoutMs, 1, TEN_YEARS_MS))
      const input = parseOptionalJson('input', inputJson)
      return (await startAlone(store, saga as AnySaga, input, { id, timeoutMs })).id
    }),
    handler(readSaga, async ({ id, waitTimeoutMs = 0 }, signal) => {
      checkArguments('readSaga', isCount('waitTimeoutMs', waitTimeoutMs, 0, DURATION_MAX_MS))
      let info = await find(id)
      if (!isOver(info) && waitTimeoutMs > 0) {
        const late = new AbortController()
        const alarm = after(store.clock, waitTimeoutMs, () => late.abort())
        try {
          return await describeEnd(info, anySignal(signal, late.signal) as AbortSignal)
        } catch (error) {
          if (error !== late.signal.reason) throw error
        } finally {
          alarm.cancel()
        }
        info = await find(id)
      }
      return isOver(info) ? describeEnd(info, signal) : { id, name: info.name, state: info.state }
    }),
    handler(signalSaga, async ({ id, name, signalId, payloadJson }) => {
      const payload = parseOptionalJson('payload', payloadJson)
      const saga = byName.get((await find(id)).name)
      await checkSignal('signalSaga', saga?.options.signals, name, payload)
      return sendSignal(store, id, name, payload, signalId === undefined ? {} : { id: signalId })
    }),
    handler(cancelSaga, async ({ id }) => {
      await find(id)
      return sagaHandle(store, id).cancel()
    }),
  ]
}

function isOver({ state }: FoundSaga): boolean {
  return !isInFlight(state)
}
