import { HoldfastError } from '../../core/errors.ts'
import type { OutboundMessage } from '../../outbox/index.ts'
import { never } from '../activity.ts'
import { compensate } from '../compensate.ts'
import type { MessageCall } from '../context.ts'
import { stepMessage } from '../message-step.ts'
import { STAGE } from '../rows.ts'
import { encodeSagaValue, hashValue } from '../value.ts'
import { mayBegin, STEP_TIMEOUT_MS, settledAs, UNDO_POLICY } from './perform.ts'
import type { BranchPosition } from './place.ts'
import { nextSignal, received } from './wait.ts'

/**
 * Publishes a message in the same commit as the call's row, and waits for the reply, which arrives as a
 * signal. The message is validated first, because an invalid message would fail a journal commit that other
 * sagas share.
 */
export function callMessage(
  place: BranchPosition,
  name: string,
  message: MessageCall<unknown>,
): Promise<unknown> {
  return place.begin('message', name, async (call) => {
    const { run } = place
    const { outbox, undo, reply } = message
    const inputHash = hashValue(encodeSagaValue(`payload of step "${name}"`, message.payload))
    if (!place.isSameInput(call, inputHash)) return never()
    const forth = stepMessage(run, call, 'do', message)
    const back = undo && stepMessage(run, call, 'undo', { ...message, ...undo })
    run.reversals.set(call.position, {
      policy: UNDO_POLICY,
      timeoutMs: STEP_TIMEOUT_MS,
      undoLater: false,
      isPlain: false,
      phase: 'undo',
      undo:
        back &&
        (async () => {
          run.addStatement((tx) => outbox.publish(tx, back))
          return undefined
        }),
    })
    let { row } = call
    if (row === undefined) {
      const rejected = await rejectionOf(place, message, forth, back)
      await mayBegin(place)
      const created = place.newRow(call, { inputHash })
      if (rejected !== undefined) {
        if (place.forward) return stuck(place, rejected.error)
        row = run.put(settledAs(place, created, 'refused', rejected.error))
      } else {
        row = run.put(reply === undefined ? settledAs(place, created, 'done') : created)
        run.addStatement((tx) => outbox.publish(tx, forth))
      }
    }
    if (row.stage === STAGE.begun) {
      const { timeoutMs } = reply ?? {}
      const signalName = `reply:${call.step}`
      const untilMs = timeoutMs === undefined ? null : row.beganAtMs + timeoutMs
      try {
        const signal = await nextSignal(
          place,
          call.position,
          signalName,
          untilMs,
          `the reply to "${call.step}"`,
        )
        const late = new HoldfastError('WAIT_TIMEOUT', {
          subject: `"${signalName}"`,
          timeoutMs: timeoutMs ?? 0,
        })
        row = run.put(
          signal === undefined
            ? settledAs(place, row, 'failed', late)
            : { ...settledAs(place, row, 'done'), result: signal.payload },
        )
      } catch (error) {
        run.put(settledAs(place, row, 'failed', error)) // the branch was closed after the message was sent
        throw error
      }
    }
    place.reach(row)
    if (row.outcome === 'done')
      return reply === undefined ? undefined : received(place, row, `"reply:${call.step}"`, reply)
    if (!place.signal.aborted && !(await compensate(run, [row], { isReversed: false }))) return never()
    throw row.outcome === 'refused'
      ? place.failure(row)
      : new HoldfastError('WAIT_TIMEOUT', {
          subject: `"reply:${call.step}"`,
          timeoutMs: reply?.timeoutMs ?? 0,
        })
  })
}

async function stuck({ run }: BranchPosition, error: unknown): Promise<never> {
  run.stuck(error, undefined)
  return never()
}

async function rejectionOf(
  { run }: BranchPosition,
  { outbox }: MessageCall<unknown>,
  forth: OutboundMessage,
  back: OutboundMessage | undefined,
): Promise<{ readonly error: unknown } | undefined> {
  try {
    await outbox.check(run.env.store, forth)
    if (back !== undefined) await outbox.check(run.env.store, back)
    return undefined
  } catch (error) {
    return { error }
  }
}
