/** The barriers of `sagaStep` and `sagaHandler`. */
import * as v from 'valibot'
import { HoldfastError } from '../core/errors/errors.ts'
import { lifetimeMs } from '../core/validation/option-schemas.ts'
import type { Message } from '../messaging/broker/broker.ts'
import { type ConsumerId, consumerScope } from '../messaging/consumer-id.ts'
import { createParticipant, type Participant } from '../participant/participant.ts'
import { IDEMPOTENCY_RECORD_KEY_MAX as KEY_MAX } from '../primitives/idempotency/record-key.ts'
import { sharedByCopies } from '../store/engine/shared-by-copies.ts'
import type { Flush, Transaction } from '../store/store.ts'
import { commandConsumers, participantsOf } from '../work/saga/command-consumers.ts'
import { MESSAGE_HEADERS } from '../work/saga/message-step.ts'
import { type Fate, readFates, recordFate } from '../work/saga/plain-commands.ts'
import type { Internals } from './internals.ts'

export const stepRetentionMs = v.optional(
  v.pipe(lifetimeMs, v.minValue(1_000, 'must be at least 1000 milliseconds')),
)

export function barrierOf(
  { store, log }: Internals,
  name: 'http' | 'messages' | `messages/${string}`,
  retentionMs?: number,
): Participant {
  return createParticipant(store, name, retentionMs, log)
}

/** Returns the barrier that the `participant` option of `sagaHandler` selects. An empty name selects the shared one. */
export function commandBarrierOf(owner: Internals, participant: string, retentionMs?: number): Participant {
  return barrierOf(owner, participant === '' ? 'messages' : `messages/${participant}`, retentionMs)
}

/** The functions that `sagaHandler` has returned. */
export const sagaHandlers = sharedByCopies('saga-handlers', () => new WeakSet<object>())

/** The entries of `commandConsumers` whose transaction has called a `sagaHandler`, perhaps through middleware. */
export const reachedBarrier = sharedByCopies('reached-barrier', () => new WeakSet<ConsumerId>())

type SagaMessage = Pick<Message, 'headers' | 'publishedAtMs'>

/**
 * Prepares the transaction for the handler of a saga's message. Returns false if the handler must not run, because it
 * has no barrier, and would compensate a command that was declined.
 * @throws MESSAGE_INVALID if it would compensate a command that has failed
 * @throws an error that uses up no attempt, if that command is still on its way
 */
export async function admitSagaMessage(
  owner: Internals,
  tx: Transaction,
  given: ConsumerId,
  handler: object,
  message: SagaMessage,
): Promise<boolean> {
  const consumer = commandConsumers.get(tx) ?? given
  commandConsumers.set(tx, consumer)
  if (sagaHandlers.has(handler)) return true
  const phase = message.headers[MESSAGE_HEADERS.phase]
  if (phase === 'do') tx.beforeCommit(recordApplied, { consumer, message })
  return phase !== 'compensate' || followCommand(owner, tx, consumer, message)
}

const recordApplied: Flush<{ consumer: ConsumerId; message: SagaMessage }> = async ({ store }, items) =>
  items.flatMap(({ consumer, message }) =>
    reachedBarrier.has(consumer) ? [] : recordFate(store, consumer.group, message, 'applied'),
  )

export async function recordDeadCommand(tx: Transaction, group: string, message: Message): Promise<void> {
  const { [MESSAGE_HEADERS.saga]: saga, [MESSAGE_HEADERS.step]: step } = message.headers
  const isCommand = message.headers[MESSAGE_HEADERS.phase] === 'do'
  // Any program can send these headers, and invalid ones must not keep the message from becoming a dead letter.
  const fits = `${saga}`.length <= KEY_MAX.id && `${step}`.length <= KEY_MAX.phase
  if (isCommand && fits) await tx.execute(recordFate(tx.store, group, message, 'failed'))
}

async function followCommand(
  owner: Internals,
  tx: Transaction,
  consumer: ConsumerId,
  message: SagaMessage,
): Promise<boolean> {
  const { followed, all } = await readFates(tx, consumer, message)
  const fates = [...followed.values()]
  if (fates.includes('failed'))
    throw new HoldfastError('MESSAGE_INVALID', {
      reason:
        'this compensates a command that has become a dead letter; retry the command first, or purge both',
    })
  const isApplied = fates.includes('applied') || fates.includes('barrier')
  if (fates.includes('pending') && !isApplied)
    throw Object.assign(new Error('this compensation waits for its command'), { isUnavailable: true })
  if (fates.includes('barrier')) return !(await wasDeclined(owner, tx, message, followed))
  if (!isApplied && ([...all.values()].includes('failed') || (await wasDeclined(owner, tx, message, all))))
    warnIfNoBarrier(owner, tx, consumer)
  return true
}

/** True if the command has reached a barrier in these groups, and each of those has declined it. */
async function wasDeclined(
  owner: Internals,
  tx: Transaction,
  { headers }: SagaMessage,
  groups: ReadonlyMap<string, Fate>,
): Promise<boolean> {
  if (![...groups.values()].includes('barrier')) return false
  const { [MESSAGE_HEADERS.saga]: saga = '', [MESSAGE_HEADERS.step]: step = '' } = headers
  const command = { saga, step, phase: 'do', epoch: 0n } as const
  for (const participant of await participantsOf(tx, command, [...groups.keys()]))
    if (!(await commandBarrierOf(owner, participant).hasRefused(tx, command))) return false
  return true
}

/** True if a handler without a barrier has applied the command, before a deploy added `sagaHandler`. */
export async function wasAppliedWithoutBarrier(
  tx: Transaction,
  consumer: ConsumerId,
  compensation: SagaMessage,
): Promise<boolean> {
  const fates = [...(await readFates(tx, consumer, compensation)).followed.values()]
  return fates.includes('applied') && fates.every((fate) => fate === 'applied' || fate === 'unknown')
}

const warned = new WeakMap<Internals, Set<string>>()

/**
 * A consumer that reads the command's topic, but has no handler for the command, may either observe the compensation or
 * undo the work of another consumer. Only the second needs a barrier, so this is a warning, once for each consumer.
 */
function warnIfNoBarrier(owner: Internals, tx: Transaction, consumer: ConsumerId): void {
  if (tx.joined) return
  tx.afterCommit(() => {
    const scopes = warned.get(owner) ?? new Set()
    if (reachedBarrier.has(consumer) || scopes.has(consumerScope(consumer))) return
    warned.set(owner, scopes.add(consumerScope(consumer)))
    owner.log.warn(
      "a saga's compensation was handled without sagaHandler, although its command has failed in another consumer; " +
        'if this handler undoes that command, move it into that consumer, or wrap both handlers in sagaHandler',
      { ...consumer },
    )
  })
}
