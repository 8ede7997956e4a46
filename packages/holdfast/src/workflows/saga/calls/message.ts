import { HoldfastError } from '../../../core/errors/errors.ts'
import type { OutboundMessage } from '../../../messaging/outbox/index.ts'
import type { MessageCall } from '../definition.ts'
import { never } from '../execution/active-calls.ts'
import type { BranchPosition, PositionedCall } from '../execution/branch-position.ts'
import { compensateCalls } from '../execution/compensate.ts'
import { type CallRow, STAGE } from '../journal/rows.ts'
import { encodeSagaValue, hashValue } from '../journal/value.ts'
import { stepMessage } from '../message-step.ts'
import { COMPENSATION_POLICY, mayBegin, STEP_TIMEOUT_MS, settledAs } from './perform.ts'
import { nextSignal, received } from './wait.ts'

/**
 * Publishes a message and waits for the reply, which arrives as a signal. The message commits together with
 * the journal writes of many sagas. It is validated first, so that it cannot make that shared commit fail.
 */
export function callMessage(
  branch: BranchPosition,
  name: string,
  message: MessageCall<unknown>,
): Promise<unknown> {
  return branch.begin('message', name, (call) => publishAndWait(branch, call, name, message))
}

async function publishAndWait(
  branch: BranchPosition,
  call: PositionedCall,
  name: string,
  message: MessageCall<unknown>,
): Promise<unknown> {
  const { run } = branch
  const { outbox, compensate, reply } = message
  const inputHash = hashValue(encodeSagaValue(`payload of step "${name}"`, message.payload))
  if (!branch.isSameInput(call, inputHash)) return never()
  const request = stepMessage(run, call, 'do', message)
  const compensationRequest =
    compensate && stepMessage(run, call, 'compensate', { ...message, ...compensate })
  registerCompensation(branch, call.position, message, compensationRequest)
  let { row } = call
  if (row === undefined) {
    const rejected = await rejectionOf(branch, message, request, compensationRequest)
    await mayBegin(branch)
    const created = branch.newRow(call, { inputHash })
    if (rejected !== undefined) {
      if (branch.forward) return stuck(branch, rejected.error)
      row = run.put(settledAs(branch, created, 'refused', rejected.error))
    } else {
      row = run.put(reply === undefined ? settledAs(branch, created, 'done') : created)
      run.addStatement((tx) => outbox.publish(tx, request))
    }
  }
  if (row.stage === STAGE.begun) {
    const { timeoutMs } = reply ?? {}
    const signalName = `reply:${call.step}`
    const untilMs = timeoutMs === undefined ? null : row.beganAtMs + timeoutMs
    try {
      const signal = await nextSignal(
        branch,
        call.position,
        signalName,
        untilMs,
        `the reply to "${call.step}"`,
      )
      row = run.put(settledByReply(branch, row, signal, replyTimeoutError(call.step, message)))
    } catch (error) {
      run.put(settledAs(branch, row, 'failed', error)) // the branch was closed after the message was sent
      throw error
    }
  }
  branch.advanceTime(row)
  if (row.outcome === 'done')
    return reply === undefined ? undefined : received(branch, row, `"reply:${call.step}"`, reply)
  if (!branch.signal.aborted && !(await compensateCalls(run, [row], { includeSucceeded: false })))
    return never()
  throw row.outcome === 'refused' ? branch.failure(row) : replyTimeoutError(call.step, message)
}

function registerCompensation(
  { run }: BranchPosition,
  position: CallRow['position'],
  { outbox }: MessageCall<unknown>,
  compensationRequest: OutboundMessage | undefined,
): void {
  run.reversals.set(position, {
    policy: COMPENSATION_POLICY,
    timeoutMs: STEP_TIMEOUT_MS,
    compensateLater: false,
    lacksBarrier: false,
    phase: 'compensate',
    compensate:
      compensationRequest &&
      (async () => {
        run.addStatement((tx) => outbox.publish(tx, compensationRequest))
        return undefined
      }),
  })
}

/** Returns the call's row after the wait. `signal` is undefined if the wait has timed out. */
function settledByReply(
  branch: BranchPosition,
  row: CallRow,
  signal: Awaited<ReturnType<typeof nextSignal>>,
  timeout: HoldfastError,
): CallRow {
  if (signal === undefined) return settledAs(branch, row, 'failed', timeout)
  return { ...settledAs(branch, row, 'done'), result: signal.payload }
}

function replyTimeoutError(step: string, { reply }: MessageCall<unknown>): HoldfastError {
  return new HoldfastError('WAIT_TIMEOUT', { subject: `"reply:${step}"`, timeoutMs: reply?.timeoutMs ?? 0 })
}

async function stuck({ run }: BranchPosition, error: unknown): Promise<never> {
  run.stuck(error, undefined)
  return never()
}

async function rejectionOf(
  { run }: BranchPosition,
  { outbox }: MessageCall<unknown>,
  request: OutboundMessage,
  compensationRequest: OutboundMessage | undefined,
): Promise<{ readonly error: unknown } | undefined> {
  try {
    await outbox.check(run.env.store, request)
    if (compensationRequest !== undefined) await outbox.check(run.env.store, compensationRequest)
    return undefined
  } catch (error) {
    return { error }
  }
}
