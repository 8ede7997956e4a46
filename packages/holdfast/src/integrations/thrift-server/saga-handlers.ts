import { findSagas, sendSignal } from '../../admin/api/actions/named-sagas.ts'
import { checkArguments, isCount, isName, show } from '../../core/validation/arguments.ts'
import { encodeResult } from '../../core/validation/codec.ts'
import { encodeJson } from '../../core/validation/json.ts'
import { parseExactJson } from '../../primitives/thrift/exact-json.ts'
import { readSaga, signalSaga, startSaga, type WireSaga } from '../../primitives/thrift/idl.ts'
import type { Store } from '../../store/store.ts'
import type { SagaInfo } from '../../workflows/saga/admin/operations.ts'
import type { AnySaga } from '../../workflows/saga/definition.ts'
import { sagaHandle } from '../../workflows/saga/handle.ts'
import { firstLine } from './exceptions.ts'
import { handler, type MethodHandler } from './handler.ts'
import { DURATION_MAX_MS } from './options.ts'

const POLL_MS = { first: 5, longest: 250 }

/** Returns the Thrift methods for `sagas`. Clients cannot see other sagas in the same store. */
export function sagaHandlers(store: Store, sagas: readonly AnySaga[]): MethodHandler[] {
  const { clock } = store
  const byName = new Map(sagas.map((saga) => [saga.name, saga]))

  async function find(id: string): Promise<SagaInfo> {
    checkArguments('saga', isName('id', id, 500))
    const [info] = await findSagas(store, [id], [...byName.keys()])
    return info as SagaInfo
  }

  async function describe({ id, name, state, reason }: SagaInfo, signal: AbortSignal): Promise<WireSaga> {
    if (state !== 'completed') return { id, name, state, reason: firstLine(reason ?? '') }
    const output = await sagaHandle(store, id).result({ signal })
    return { id, name, state, outputJson: encodeResult('output', output, Number.POSITIVE_INFINITY) ?? 'null' }
  }

  return [
    handler(startSaga, async ({ name, id, inputJson }) => {
      const saga = byName.get(name)
      checkArguments('startSaga', saga !== undefined || `the server does not offer the saga ${show(name)}`)
      await saga?.start(store, parseOptionalJson('input', inputJson), { id })
    }),
    handler(readSaga, async ({ id, waitTimeoutMs = 0 }, signal) => {
      checkArguments('readSaga', isCount('waitTimeoutMs', waitTimeoutMs, 0, DURATION_MAX_MS))
      const endMs = clock.monotonic() + waitTimeoutMs
      for (let pauseMs = POLL_MS.first; ; pauseMs = Math.min(pauseMs * 1.5, POLL_MS.longest)) {
        const info = await find(id)
        if (info.endedAtMs !== null || info.state === 'stuck') return describe(info, signal)
        const leftMs = endMs - clock.monotonic()
        if (leftMs <= 0) return { id, name: info.name, state: info.state }
        await clock.sleep(Math.min(pauseMs, leftMs), signal)
      }
    }),
    handler(signalSaga, async ({ id, name, signalId, payloadJson }) => {
      const payload = parseOptionalJson('payload', payloadJson)
      await find(id)
      return sendSignal(store, id, name, payload, signalId === undefined ? {} : { id: signalId })
    }),
  ]
}

function parseOptionalJson(subject: string, json: string | undefined): unknown {
  if (json === undefined) return undefined
  const value = parseExactJson(subject, json)
  encodeJson(subject, value, Number.POSITIVE_INFINITY) // a saga would accept 1e999 as Infinity
  return value
}
