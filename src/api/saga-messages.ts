/** The other side of `s.message`: the handler of a saga's command, its reply, and the delivery of replies. */

import * as v from 'valibot'
import { errorText } from '../core/errors/error-text.ts'
import { HoldfastError, isHoldfastError } from '../core/errors/errors.ts'
import { checkArguments, isFunction, isName } from '../core/validation/arguments.ts'
import { defaultsOf, resolveOptions, storedName } from '../core/validation/option-schemas.ts'
import { ConsumerOptions } from '../messaging/inbox/consumer-options.ts'
import { withFallback } from '../messaging/inbox/fallback.ts'
import { checkStepCall } from '../participant/call-options.ts'
import { isAnswer } from '../participant/errors.ts'
import { STEP_RETENTION_MS } from '../participant/participant.ts'
import type { StepCall } from '../participant/step.ts'
import { IDEMPOTENCY_RECORD_KEY_MAX } from '../primitives/idempotency/record-key.ts'
import { checkHasRun } from '../store/orm/application-tx.ts'
import { callIn } from '../store/orm/call-in.ts'
import type { AnyTransaction } from '../store/store.ts'
import type { ReplyTopic } from '../work/definition/message-options.ts'
import { parseIdentity } from '../work/rows/rows.ts'
import { type Command, claimCommand, runningConsumer } from '../work/saga/command-consumers.ts'
import {
  deliverReply,
  MESSAGE_HEADERS,
  refusalMessage,
  replyAddressOf,
  replyMessage,
} from '../work/saga/message-step.ts'
import { createReplyCollector } from '../work/saga/replies-in-transit.ts'
import {
  commandBarrierOf,
  reachedBarrier,
  sagaHandlers,
  stepRetentionMs,
  wasAppliedWithoutBarrier,
} from './barriers.ts'
import type { Holdfast } from './holdfast.ts'
import { inTransactionOf } from './in-transaction.ts'
import type { DefinedConsumer } from './internals.ts'
import { type AnyHoldfast, INTERNALS, internalsOf, WORK, type WorkDefinition } from './internals.ts'
import type { EventContext } from './topics/topic.ts'

export interface SagaCommandContext extends EventContext {
  readonly sagaId: string
  readonly step: string
  /** The address for `replyToSaga`. You can store it and reply later. Undefined if the saga does not wait. */
  readonly replyTo: string | undefined
}

const HandlerOptions = v.object({ retentionMs: stepRetentionMs, participant: v.optional(storedName(150)) })

/**
 * Returns an event handler for the commands of `s.message`. Wrap the handlers of the command and of its
 * compensation. Each takes effect at most once. If the compensation arrives first, for example because the
 * command is a dead letter, neither runs, and a warning is logged.
 *
 * To decline a command whose saga waits for a reply, throw `new HoldfastError('STEP_REFUSED', { reason })`. The
 * transaction rolls back, the saga's call throws SAGA_STEP_FAILED, and the compensation does not run here. Every
 * other reply tells the saga that the command was applied.
 *
 * A command is remembered for `retentionMs` (default: 30 days), which must outlast the saga that sent it.
 * An event that no saga sent fails with CONFIG_INVALID and becomes a dead letter.
 *
 * A consumer follows its own handling of the command. If it does not read the command's topic, it follows the
 * consumers of its database that do. If it reads that topic and has no handler for the command, it counts as
 * an observer, and gets every compensation.
 *
 * STEP_REFUSED is an ordinary failure, which the consumer retries, if the call has no `reply`, if a
 * compensation throws it, or if it comes from a nested `callStep`.
 *
 * Even without this wrapper, a handler never compensates before its command. While the command is queued or
 * being retried, its compensation waits. If the command has become a dead letter, so does the compensation.
 * It is not skipped, because the failed handler may have called another system, so retry the command and then
 * the compensation, or purge both. With a broker, a compensation waits at most an hour for a command that its
 * consumer has not received yet. You can wrap both handlers in one deploy, and the commands that they have
 * applied in the 30 days before are still compensated.
 *
 * @throws CONFIG_INVALID if an argument or option is invalid
 * @see Garcia-Molina and Salem, "Sagas" (1987)
 * @example
 * ```ts
 * orders.consumer('kitchen', {
 *   paid: sagaHandler(hf, async (tx, order, { replyTo }) => replyToSaga(hf, tx, replyTo, await cook(tx, order))),
 *   cancelled: sagaHandler(hf, (tx, order) => withdraw(tx, order)),
 * })
 * ```
 */
export function sagaHandler<Tx, Data>(
  hf: Holdfast<Tx>,
  handler: (tx: Tx, data: Data, context: SagaCommandContext) => unknown,
  given?: {
    /** How long a command is remembered. Default: 30 days. */
    readonly retentionMs?: number | undefined
    /**
     * Selects a separate barrier. Without it, a second consumer of a command in the same database fails
     * with CONFIG_INVALID. Set it only on the consumer that you add, to the same name for the command and its
     * compensation. Never change it while that consumer has open sagas. Default: the database's shared barrier.
     *
     * You do not need the option to rename a consumer or to retry a dead letter. The added consumer skips the
     * compensation of a command from before its time, with a warning. If compensations have their own topic,
     * it may fail with STEP_NOT_TRIED until the existing consumer has compensated. A consumer that you add in
     * another database cannot tell such a command from a lost record. If the saga had received a reply, the
     * compensation becomes a dead letter there, which you can discard. But if you have moved an existing
     * consumer, copy its records and retry it.
     *
     * If you forgot the option, each command is handled by whichever consumer gets it first, and fails in the
     * other. To repair this, stop the workers of both consumers, and run the SQL below, which moves the
     * records of the added consumer `billing` of the topic `payments` to its new barrier. If its
     * compensations have their own consumer, add that to both lists as `inbox/CONSUMER/TOPIC`. On SQLite,
     * leave out `holdfast.`.
     *
     * ```sql
     * begin;
     *
     * update holdfast.holdfast_idempotency_record
     * set scope = 'participant/messages/billing'
     * where scope = 'participant/messages'
     *   and (id, 'command/' || phase) in (
     *     select id, scope
     *     from holdfast.holdfast_idempotency_record
     *     where scope like 'command/%' and phase = '' and result in ('inbox/billing/payments')
     *   );
     *
     * update holdfast.holdfast_idempotency_record
     * set phase = 'billing'
     * where scope like 'command/%' and phase = '' and result in ('inbox/billing/payments');
     *
     * commit;
     * ```
     *
     * Then deploy the option, and start the workers. Retry any dead letters, the commands before their
     * compensations. A compensation can overtake a failing command if it has its own topic, or if the command
     * is a dead letter. It then acts on the other consumer's record, so check by hand the sagas that were
     * compensated in this way before the repair.
     */
    readonly participant?: string | undefined
  },
): (tx: Tx, data: Data, context: EventContext) => Promise<void> {
  const { retentionMs = STEP_RETENTION_MS, participant = '' } = resolveOptions(
    'sagaHandler',
    HandlerOptions,
    given,
  )
  const owner = internalsOf('sagaHandler', hf)
  checkArguments('sagaHandler', isFunction('the handler', handler))
  const options = { subject: 'sagaHandler', store: owner.store, hasCallback: true }
  const barrierFor = (command: Command) => commandBarrierOf(owner, command.participant, retentionMs)

  async function handle(tx: Tx, data: Data, context: EventContext): Promise<void> {
    const call = readCall(context.headers)
    const replyTo = replyAddressOf(context.headers)
    const consumer = runningConsumer()
    if (consumer !== undefined) reachedBarrier.add(consumer)
    const command = { call, participant, retentionMs }
    let hasRun = false
    try {
      await callIn(tx as AnyTransaction, options, async (open) => {
        const claimed = await claimCommand(open, command, consumer)
        if (
          call.phase === 'compensate' &&
          consumer &&
          (await wasAppliedWithoutBarrier(open, consumer, context))
        )
          await barrierFor(claimed).run(open, { ...call, phase: 'do', applied: false }, async () => {})
        await barrierFor(claimed).run(open, claimed.call, async () => {
          hasRun = true
          const sagaId = parseIdentity(call.saga)?.id ?? call.saga
          checkHasRun(await handler(tx, data, { ...context, sagaId, step: call.step, replyTo }))
        })
      })
    } catch (error) {
      const isRefused = isHoldfastError(error, 'STEP_REFUSED')
      // The command has arrived after its compensation, or is the duplicate of one that was declined.
      if (!hasRun && (isRefused || isHoldfastError(error, 'STEP_COMPENSATED'))) return
      if (!isRefused || isAnswer(error) || call.phase !== 'do' || replyTo === undefined) throw error
      // The application may throw one error object for many commands, so the fallback needs a copy.
      const refusal = new HoldfastError('STEP_REFUSED', { ...error.details, message: errorText(error) })
      throw withFallback(refusal, async (open) => {
        await claimCommand(open, command, consumer)
        if (await barrierFor(command).refuse(open, call, refusal))
          await owner.outbox.publish(open, refusalMessage(replyTo, refusal))
      })
    }
  }
  sagaHandlers.add(handle)
  return handle
}

function readCall(headers: EventContext['headers']): StepCall {
  const saga = headers[MESSAGE_HEADERS.saga]
  const step = headers[MESSAGE_HEADERS.step]
  const phase = headers[MESSAGE_HEADERS.phase]
  checkArguments(
    'sagaHandler',
    (saga ?? step ?? phase) !== undefined || 'the event was not sent by s.message',
  )
  const applied = headers[MESSAGE_HEADERS.applied] === 'true'
  // A command commits with the saga's journal, so it is valid even if the saga has since got a newer epoch.
  const call = { saga, step, phase, epoch: 0n, applied } as StepCall
  checkStepCall('sagaHandler', call)
  return call
}

/**
 * Sends the reply to a saga's command if `tx` commits. The saga takes the first reply, and receives it like
 * the result of a step. Does nothing if `replyTo` is undefined, because the saga then does not wait.
 *
 * Every reply means that the command was applied. To decline, see `sagaHandler`.
 *
 * @throws CONFIG_INVALID if `replyTo` does not come from `sagaHandler`; PAYLOAD_INVALID if the reply is too
 * large
 * @example
 * ```ts
 * const create = sagaHandler(hf, (tx, _order, { replyTo }) => replyToSaga(hf, tx, replyTo, { minutes: 20 }))
 * ```
 */
export function replyToSaga<Tx>(
  hf: Holdfast<Tx>,
  tx: NoInfer<Tx> | AnyHoldfast,
  replyTo: string | undefined,
  reply?: unknown,
): Promise<void> {
  return inTransactionOf(
    'replyToSaga',
    hf,
    tx,
    async (open) => {
      if (replyTo !== undefined) await hf[INTERNALS].outbox.publish(open, replyMessage(replyTo, reply))
    },
    { mayRunAlone: true },
  )
}

/**
 * Defines the topic on which the sagas of `hf` receive replies, and its consumer. Pass the result to
 * `s.message` as `reply.on`, and add it to the list of a worker. Give each database its own topic.
 *
 * @throws CONFIG_INVALID if an argument or option is invalid
 * @example
 * ```ts
 * const replies = defineSagaReplies(hf, 'order-replies')
 * await hf.worker([checkout, replies]).start()
 * ```
 */
export function defineSagaReplies(hf: AnyHoldfast, topic: string): WorkDefinition & ReplyTopic {
  const owner = internalsOf('defineSagaReplies', hf)
  checkArguments('defineSagaReplies', isName('the topic', topic, IDEMPOTENCY_RECORD_KEY_MAX.phase))
  const consumer: DefinedConsumer = {
    ...defaultsOf(ConsumerOptions),
    topic,
    name: 'sagas',
    group: 'sagas',
    whileRetrying: 'skip',
    handler: async (tx, message) => void (await deliverReply(tx, message)),
    maxBatchSize: 1,
    maxPayloadBytes: 1_048_576,
  }
  return {
    // A reply does not say which shard has its saga, so every shard receives it. Shards that do not have the
    // saga ignore it.
    [WORK]: { owner, consumer, runsIn: 'every store' },
    [INTERNALS]: {
      replyTopic: topic,
      collect: createReplyCollector(owner.store, {
        topic,
        group: consumer.group,
        hasBroker: owner.openBroker !== undefined,
      }),
    },
  }
}
