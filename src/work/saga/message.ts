import type { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { copyData } from '../../core/validation/copy-data.ts'
import { resolveOptions } from '../../core/validation/option-schemas.ts'
import { INTERNALS } from '../../core/validation/private-keys.ts'
import type { Transaction } from '../../store/store.ts'
import type { CommandTopic, MessageOptions, Schemas } from '../definition/message-options.ts'
import { never } from '../replay/active-calls.ts'
import type { BranchPosition, PositionedCall } from '../replay/branch-position.ts'
import { givenUpError, isGivenUp } from '../replay/open-calls.ts'
import { CALL_DEFAULTS, checkNames, compensateFirst, mayBegin, settledAs } from '../replay/perform.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { type CallRow, STAGE } from '../rows/rows.ts'
import { replyName } from '../rows/signals.ts'
import { encodeWorkResult, hashValue } from '../rows/value.ts'
import { type MessageExtras, refusalIn, stepMessage } from './message-step.ts'
import { endOfWait, nextSignal, ReplyWait, received, waitTimeoutError } from './wait.ts'

/**
 * Publishes a message and waits for the reply, which arrives as a signal. The message commits together with
 * the journal writes of many sagas. It is validated first, so that it cannot make that shared commit fail.
 */
export function callMessage(
  branch: BranchPosition,
  name: string,
  topic: CommandTopic<Schemas>,
  type: string,
  data: unknown,
  options: MessageOptions<unknown, Schemas> = {},
): Promise<unknown> {
  return branch.begin('message', name, async (call) => {
    checkNames(`message "${name}"`, options, ['reply', 'compensate'])
    const { reply, compensate } = options
    const reversal = compensate && {
      ...compensate,
      topic: compensate.topic ?? topic,
      data: copyData(compensate.data),
    }
    checkArguments(
      `message "${name}"`,
      [topic, reversal?.topic ?? topic].every((one) => one?.[INTERNALS]?.toMessage) ||
        'the topic must be a result of hf.topic',
      reply === undefined ||
        reply?.on?.[INTERNALS]?.replyTopic !== undefined ||
        'reply.on must be a result of defineSagaReplies',
    )
    resolveOptions(`message "${name}"`, ReplyWait, { timeoutMs: reply?.timeoutMs })
    return publishAndWait(branch, call, name, {
      command: { topic, type, data: copyData(data) },
      reversal,
      reply,
    })
  })
}

interface Command {
  readonly topic: CommandTopic<Schemas>
  readonly type: string
  readonly data: unknown
}

interface MessageCall {
  readonly command: Command
  readonly reversal: Command | undefined
  readonly reply: MessageOptions<unknown, Schemas>['reply']
}

async function publishAndWait(
  branch: BranchPosition,
  call: PositionedCall,
  name: string,
  message: MessageCall,
): Promise<unknown> {
  const { run } = branch
  const { command, reply } = message
  const inputHash = hashValue(encodeWorkResult(`data of step "${name}"`, command.data))
  if (!branch.isSameInput(call, inputHash)) return never()
  registerCompensation(branch, call, message)
  let { row } = call
  if (row === undefined) {
    const checked = await checkBoth(run, call, message)
    await mayBegin(branch)
    const created = branch.newRow(call, { inputHash })
    if ('error' in checked) {
      if (branch.forward) return stuck(branch, checked.error)
      row = run.put(settledAs(branch, created, 'refused', checked.error))
    } else {
      row = run.put(
        reply === undefined
          ? settledAs(branch, created, 'done')
          : { ...created, result: JSON.stringify(checked.key) },
      )
      run.addStatement(checked.publish)
    }
  }
  if (row.stage === STAGE.begun) {
    row = { ...row, result: null }
    const { timeoutMs } = reply ?? {}
    const untilMs = timeoutMs === undefined ? null : endOfWait(row.beganAtMs, timeoutMs)
    const caller = row.caller ?? run.identity
    const signalName = replyName(run.row, caller, call.step)
    const collect = async (dueMs: number) =>
      reply?.on[INTERNALS].collect?.(caller, run.env.guard, run.env.nowMs() - dueMs)
    run.replay.mailbox.replySources.add(collect)
    try {
      const signal = await nextSignal(branch, call, signalName, untilMs, { for: 'reply', name: call.step })
      row = run.put(settledByReply(branch, row, signal, replyTimeoutError(row, message)))
    } catch (error) {
      run.put(settledAs(branch, row, 'failed', error)) // the branch was closed after the message was sent
      throw error
    } finally {
      run.replay.mailbox.replySources.delete(collect)
    }
  }
  if (row.outcome === 'done')
    return reply === undefined ? undefined : received(row, `"reply:${call.step}"`, reply)
  await compensateFirst(branch, call, [row])
  throw row.outcome === 'refused' ? branch.failure(row) : replyTimeoutError(row, message)
}

function registerCompensation(
  { run }: BranchPosition,
  call: PositionedCall,
  { command, reversal, reply }: MessageCall,
): void {
  run.replay.reversals.set(call.position, {
    policy: CALL_DEFAULTS.compensateRetry,
    timeoutMs: CALL_DEFAULTS.timeoutMs,
    compensateLater: false,
    lacksBarrier: false,
    phase: 'compensate',
    compensate:
      reversal &&
      (async (_context, _result, { outcome }) => {
        const applied = reply !== undefined && outcome === 'done'
        const { publish } = await prepare(run, call, 'compensate', reversal, {
          applied,
          commandTopic: command.topic.name,
        })
        run.addStatement(publish)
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
  const refusal = refusalIn(signal.payload)
  if (refusal !== undefined) return settledAs(branch, row, 'refused', refusal)
  return { ...settledAs(branch, row, 'done'), result: signal.payload }
}

function replyTimeoutError(row: CallRow, { reply }: MessageCall): HoldfastError {
  return waitTimeoutError(row, `"reply:${row.step}"`, reply?.timeoutMs)
}

async function stuck({ run }: BranchPosition, error: unknown): Promise<never> {
  run.stuck(error, undefined)
  return never()
}

interface Prepared {
  readonly key: string | null
  publish(this: void, tx: Transaction): Promise<unknown>
}

/**
 * Validates the step's message and the message of its compensation, so that a command is never sent if it
 * cannot be reversed.
 */
async function checkBoth(
  run: WorkRun,
  call: PositionedCall,
  { command, reversal, reply }: MessageCall,
): Promise<Prepared | { readonly error: unknown }> {
  if (isGivenUp(run, call.step)) return { error: givenUpError() }
  try {
    const prepared = await prepare(run, call, 'do', command, { replyTopic: reply?.on[INTERNALS].replyTopic })
    if (reversal !== undefined) await prepare(run, call, 'compensate', reversal)
    return prepared
  } catch (error) {
    return { error }
  }
}

/** Validates a command, and returns the statement that publishes it. */
async function prepare(
  run: WorkRun,
  call: PositionedCall,
  phase: 'do' | 'compensate',
  { topic, type, data }: Command,
  extras: MessageExtras = {},
): Promise<Prepared> {
  const { outbox, toMessage } = topic[INTERNALS]
  const message = stepMessage(run, call, phase, await toMessage(type, data), extras)
  checkArguments(
    `step "${call.step}"`,
    outbox.store === run.env.store || 'the topic belongs to another holdfast()',
  )
  outbox.check(message)
  return { key: message.key ?? null, publish: (tx) => outbox.publish(tx, message) }
}
