import { type FoundWork, findMissingStep, findWork, sendSignal } from '../../admin/actions/named-work.ts'
import { decodeTrace, foreignTrace } from '../../core/context/trace.ts'
import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { linkSignals } from '../../core/time/abort.ts'
import { after } from '../../core/time/timer.ts'
import { checkArguments, isCount, isName, show } from '../../core/validation/arguments.ts'
import { encodeForeign } from '../../core/validation/codec.ts'
import { parseOptionalJson } from '../../core/validation/foreign-json.ts'
import { TEN_YEARS_MS } from '../../core/validation/option-schemas.ts'
import { cancelWork, readWork, signalSaga, startWork, type WireWork } from '../../primitives/thrift/idl.ts'
import type { Store } from '../../store/store.ts'
import type { ResolvedDefinition } from '../../work/definition/definition.ts'
import { WORK_ID_LENGTH_MAX } from '../../work/rows/rows.ts'
import { isInFlight } from '../../work/rows/states.ts'
import { checkSignal } from '../../work/start/declared-signals.ts'
import { workHandle } from '../../work/start/handle.ts'
import { startAlone } from '../../work/start/start.ts'
import { startRequestedId } from '../../work/start/start-requests.ts'
import { firstLine } from './exceptions.ts'
import { handler, type MethodHandler } from './handler.ts'
import { DURATION_MAX_MS } from './options.ts'

/** How long `readWork` waits for the outcome of an item that it has found over, before it looks again. */
const READ_END_MS = 1_000

/**
 * Returns the Thrift methods for `definitions`. Clients cannot see other work items in the same store.
 *
 * Zero and an empty string count as an omitted argument, because Go's generated client cannot omit one.
 */
export function workHandlers(store: Store, definitions: readonly ResolvedDefinition[]): MethodHandler[] {
  const byName = new Map(definitions.map((definition) => [definition.name, definition]))

  async function find(id: string): Promise<FoundWork> {
    checkArguments('work', isName('id', id, 500))
    const read = () => findWork(store, [id], [...byName.keys()])
    const [info] = await read().catch(async (error: unknown) => {
      if (!isHoldfastError(error, 'WORK_NOT_FOUND')) throw error
      // The client may have just committed a start request that no worker has turned into a work item yet.
      return findRequested(id, read)
    })
    return info as FoundWork
  }

  /**
   * Searches all databases concurrently for a start request, so that one outage does not delay the result.
   * The work item is only reported as missing if every database has responded.
   */
  async function findRequested(id: string, read: () => Promise<FoundWork[]>): Promise<FoundWork[]> {
    const sources = new Set([store, ...definitions.flatMap(({ hooks }) => hooks?.otherStores ?? [])])
    const searches = [...sources].map(async (source) => {
      await startRequestedId({ source, target: store }, byName, id)
      return read()
    })
    return Promise.any(searches).catch(({ errors }: AggregateError) => {
      throw errors.find((error) => !isHoldfastError(error, 'WORK_NOT_FOUND')) ?? errors[0]
    })
  }

  /** Waits until the work item has ended or is stuck. */
  async function describeEnd({ id, name }: FoundWork, signal: AbortSignal): Promise<WireWork> {
    try {
      const output = await workHandle(store, id).result({ signal })
      const outputJson =
        byName.get(name)?.hooks?.outputJson(output as never) ?? encodeForeign('output', output)
      return { id, name, state: 'completed', outputJson }
    } catch (error) {
      if (isHoldfastError(error, 'WORK_CANCELLED'))
        return { id, name, state: 'cancelled', message: firstLine(error.details.reason) }
      if (isHoldfastError(error, 'WORK_STUCK'))
        return { id, name, state: 'stuck', message: firstLine(error.details.reason) }
      if (isHoldfastError(error, 'RESULT_DROPPED'))
        return { id, name, state: 'completed', message: firstLine(errorText(error)) }
      if (!isHoldfastError(error, 'WORK_FAILED')) throw error
      const { message, step, reason, details } = error.details.error
      const detailsJson = details && JSON.stringify(details)
      return { id, name, state: 'failed', message: firstLine(message), step, reason, detailsJson }
    }
  }

  async function withProgress(work: WireWork, mayHaveOne: boolean): Promise<WireWork> {
    const progress = mayHaveOne ? await workHandle(store, work.id).progress() : undefined
    return progress === undefined ? work : { ...work, progressJson: encodeForeign('progress', progress) }
  }

  return [
    handler(startWork, async ({ name, id, inputJson, totalTimeoutMs: limit, traceJson }) => {
      const definition = byName.get(name)
      checkArguments(
        'startWork',
        definition !== undefined || `the server does not offer the work ${show(name)}`,
      )
      // Require an id, so that a retried call cannot start the work twice. Debounced jobs are deduplicated by
      // their key instead.
      if (definition?.options.debounce === undefined)
        checkArguments('startWork', isName('id', id, WORK_ID_LENGTH_MAX))
      const totalTimeoutMs = limit ? Number(limit) : undefined
      checkArguments(
        'startWork',
        totalTimeoutMs === undefined || isCount('totalTimeoutMs', totalTimeoutMs, 1, TEN_YEARS_MS),
      )
      const input = parseOptionalJson('input', inputJson || undefined)
      const start = { id: id || undefined, totalTimeoutMs, trace: foreignTrace(decodeTrace(traceJson)) }
      return (await startAlone(store, definition as ResolvedDefinition, input, start)).id
    }),
    handler(readWork, async ({ id, waitTimeoutMs = 0 }, signal) => {
      checkArguments('readWork', isCount('waitTimeoutMs', waitTimeoutMs, 0, DURATION_MAX_MS))
      // An item that is stuck or has ended can run again before its outcome is read, so that wait is limited too.
      for (let waitMs = waitTimeoutMs; ; waitMs = 0) {
        const info = await find(id)
        if (!isOver(info) && waitMs === 0) {
          const missing = await findMissingStep(store, id)
          const work = { id, name: info.name, state: info.state, message: missing && firstLine(missing) }
          return withProgress(work, info.hasProgress !== null)
        }
        const late = linkSignals(signal)
        const alarm = after(store.clock, isOver(info) ? Math.max(waitMs, READ_END_MS) : waitMs, () =>
          late.abort(),
        )
        try {
          return await withProgress(
            await describeEnd(info, late.signal),
            info.hasProgress !== null || !isOver(info),
          )
        } catch (error) {
          if (signal.aborted || error !== late.signal.reason) throw error
        } finally {
          alarm.cancel()
          late.unlink()
        }
      }
    }),
    handler(signalSaga, async ({ id, name, signalId, payloadJson }) => {
      const payload = parseOptionalJson('payload', payloadJson || undefined)
      const definition = byName.get((await find(id)).name)
      await checkSignal('signalSaga', definition?.options.signals, name, payload)
      return sendSignal(store, id, name, payload, signalId ? { id: signalId } : {})
    }),
    handler(cancelWork, async ({ id }) => {
      await find(id)
      return workHandle(store, id).cancel()
    }),
  ]
}

function isOver({ state }: FoundWork): boolean {
  return !isInFlight(state)
}
