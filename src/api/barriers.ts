/** The barriers of `sagaStep` and `sagaHandler`. */
import * as v from 'valibot'
import { lifetimeMs } from '../core/validation/option-schemas.ts'
import type { ConsumerId } from '../messaging/consumer-id.ts'
import { createParticipant, type Participant } from '../participant/participant.ts'
import { sharedByCopies } from '../store/engine/shared-by-copies.ts'
import type { Transaction } from '../store/store.ts'
import { participantsOf } from '../work/saga/command-consumers.ts'
import { MESSAGE_HEADERS } from '../work/saga/message-step.ts'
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

/**
 * Returns true if an event compensates a command that this consumer has declined. A handler without a barrier
 * must not receive that event, because it would refund a charge that never happened.
 */
export async function compensatesDeclined(
  owner: Internals,
  tx: Transaction,
  consumer: ConsumerId,
  headers: Readonly<Record<string, string>>,
): Promise<boolean> {
  const {
    [MESSAGE_HEADERS.saga]: saga,
    [MESSAGE_HEADERS.step]: step,
    [MESSAGE_HEADERS.phase]: phase,
  } = headers
  if (phase !== 'compensate' || saga === undefined || step === undefined) return false
  const command = { saga, step, phase: 'do', epoch: 0n } as const
  const participants = await participantsOf(tx, command, consumer)
  for (const participant of participants)
    if (!(await commandBarrierOf(owner, participant).hasRefused(tx, command))) return false
  return participants.length > 0
}

/** The entries of `commandConsumers` whose transaction has called a `sagaHandler`, perhaps through middleware. */
export const reachedBarrier = sharedByCopies('reached-barrier', () => new WeakSet<ConsumerId>())
const warned = new WeakSet<object>()

/**
 * Warns, once for each consumer `definition`, if a compensation commits without a barrier. It is not an error,
 * because the handler may only observe the event, or may check for itself what there is to undo.
 */
export function warnIfNoBarrier(
  { log }: Internals,
  tx: Transaction,
  consumer: ConsumerId,
  definition: object,
): void {
  if (tx.joined) return
  tx.afterCommit(() => {
    if (reachedBarrier.has(consumer) || warned.has(definition)) return
    warned.add(definition)
    log.warn(
      "a saga's compensation was handled without sagaHandler, so it also runs for commands that never took effect; " +
        "if this handler undoes the command, first deploy sagaHandler around the command's handler, " +
        'and wrap this one only when all older sagas have finished, because it would skip their compensations',
      { ...consumer },
    )
  })
}
