import { type FoundSaga, findSagas, sendSignal } from '../../admin/api/actions/named-sagas.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { anySignal } from '../../core/time/abort.ts'
import { after } from '../../core/time/timer.ts'
import { checkArguments, isCount, isName, show } from '../../core/validation/arguments.ts'
import { encodeResult } from '../../core/validation/codec.ts'
import { encodeJson } from '../../core/validation/json.ts'
import { parseExactJson } from '../../primitives/thrift/exact-json.ts'
import { readSaga, signalSaga, startSaga, type WireSaga } from '../../primitives/thrift/idl.ts'
import type { Store } from '../../store/store.ts'
import type { AnySaga } from '../../workflows/saga/definition.ts'
import { sagaHandle } from '../../workflows/saga/handle.ts'
import { SAGA_ID_LENGTH_MAX } from '../../workflows/saga/journal/rows.ts'
import { startAlone } from '../../workflows/saga/start.ts'
import { firstLine } from './exceptions.ts'
import { handler, type MethodHandler } from './handler.ts'
import { DURATION_MAX_MS } from './options.ts'

/** Returns the Thrift methods for `sagas`. Clients cannot see other sagas in the same store. */
export function sagaHandlers(store: Store, sagas: readonly AnySaga[]): MethodHandler[] {
  const byName = new Map(sagas.map((saga) => [saga.name, saga]))

  async function find(id: string): Promise<FoundSaga> {
    checkArguments('saga', isName('id', id, 500))
    const [info] = await findSagas(store, [id], [...byName.keys()])
    return info as FoundSaga
  }

  /** Waits until the saga has ended or is stuck. */
  async function describeEnd({ id, name }: FoundSaga, signal: AbortSignal): Promise<WireSaga> {
    try {
      const output = await sagaHandle(store, id).result({ signal })
      const outputJson = encodeResult('output', output, Number.POSITIVE_INFINITY) ?? 'null'
      return { id, name, state: 'completed', outputJson }
    } catch (error) {
      if (isHoldfastError(error, 'SAGA_CANCELLED'))
        return { id, name, state: 'cancelled', message: firstLine(error.details.reason) }
      if (isHoldfastError(error, 'SAGA_STUCK'))
        return { id, name, state: 'stuck', message: firstLine(error.details.reason) }
      if (!isHoldfastError(error, 'SAGA_FAILED')) throw error
      const { message, step, reason, details } = error.details.error
      const detailsJson = details && JSON.stringify(details)
      return { id, name, state: 'failed', message: firstLine(message), step, reason, detailsJson }
    }
  }

  return [
    handler(startSaga, async ({ name, id, inputJson }) => {
      const saga = byName.get(name)
      checkArguments('startSaga', saga !== undefined || `the server does not offer the saga ${show(name)}`)
      // The id makes a repeated call harmless. With debounce, the key does that.
      if (saga?.options.debounce === undefined)
        checkArguments('startSaga', isName('id', id, SAGA_ID_LENGTH_MAX))
      return startAlone(store, saga as AnySaga, parseOptionalJson('input', inputJson), { id })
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
      await find(id)
      return sendSignal(store, id, name, payload, signalId === undefined ? {} : { id: signalId })
    }),
  ]
}

function isOver({ state }: FoundSaga): boolean {
  return state !== 'running' && state !== 'compensating'
}

function parseOptionalJson(subject: string, json: string | undefined): unknown {
  if (json === undefined) return undefined
  const value = parseExactJson(subject, json)
  encodeJson(subject, value, Number.POSITIVE_INFINITY) // a saga would accept 1e999 as Infinity
  return value
}
