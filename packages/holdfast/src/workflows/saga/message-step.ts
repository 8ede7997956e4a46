import { createHash } from 'node:crypto'
import * as v from 'valibot'
import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, hasMethods, isName, isObject } from '../../core/validation/arguments.ts'
import { resolveOptions, storedName } from '../../core/validation/option-schemas.ts'
import type { Message } from '../../messaging/broker/index.ts'
import type { OutboundMessage, Outbox } from '../../messaging/outbox/index.ts'
import { callIn } from '../../store/orm/call-in.ts'
import type { AnyTransaction } from '../../store/store.ts'
import type { AttemptPhase } from './attempts/single-attempt.ts'
import type { MessageCall } from './definition.ts'
import type { PositionedCall } from './execution/branch-position.ts'
import type { SagaRun } from './execution/saga-run.ts'
import { parseIdentity } from './journal/rows.ts'
import { insertSignal } from './journal/signals.ts'
import { encodeSagaValue } from './journal/value.ts'

/** The headers of a saga's message, and of the reply to it. */
export const MESSAGE_HEADERS = {
  saga: 'holdfast-saga',
  step: 'holdfast-step',
  phase: 'holdfast-phase',
  epoch: 'holdfast-epoch',
} as const

export function stepMessage(
  run: SagaRun,
  { step, row }: PositionedCall,
  phase: AttemptPhase,
  { topic, key, payload }: Pick<MessageCall<unknown>, 'topic' | 'key' | 'payload'>,
): OutboundMessage {
  const caller = row?.caller ?? run.identity
  return {
    topic,
    key: key ?? shortened(run.id),
    payload,
    id: shortened(`${caller}/${step}:${phase}`),
    headers: {
      [MESSAGE_HEADERS.saga]: caller,
      [MESSAGE_HEADERS.step]: step,
      [MESSAGE_HEADERS.phase]: phase,
      [MESSAGE_HEADERS.epoch]: `${run.env.guard.epoch}`,
    },
  }
}

/** Returns the default message keys of a saga's commands and replies. */
export function sagaMessageKeys(sagaId: string, callers: readonly string[]): string[] {
  return [...new Set([sagaId, ...callers])].map(shortened)
}

const NAME_MAX = 200

/** Truncates a name to a length that brokers accept. A hash suffix keeps truncated names distinct. */
function shortened(name: string): string {
  if (name.length <= NAME_MAX) return name
  const hash = createHash('sha256').update(name).digest('base64url')
  return `${name.slice(0, NAME_MAX - hash.length - 1).toWellFormed()}~${hash}`
}

const ReplySchema = v.object({ topic: storedName(), payload: v.optional(v.unknown()) })

/**
 * Publishes the reply to a message from a saga. Call it in the transaction that handles `message`.
 * @throws CONFIG_INVALID if the message does not come from a saga
 */
export function replyToSaga(
  tx: AnyTransaction,
  outbox: Outbox,
  message: Pick<Message, 'headers'>,
  reply: { readonly topic: string; readonly payload: unknown },
): Promise<void> {
  return callIn(tx, { subject: 'replyToSaga', store: 'dialect' }, async () => {
    checkArguments(
      'replyToSaga',
      hasMethods('outbox', outbox, 'an outbox from createOutbox()', 'publish'),
      isObject('message', message),
      isObject('reply', reply),
    )
    resolveOptions('replyToSaga', ReplySchema, reply)
    checkArguments('replyToSaga', isObject('message.headers', message.headers))
    const { saga, step } = readSagaHeaders('replyToSaga', message.headers)
    await outbox.publish(tx, {
      topic: reply.topic,
      key: shortened(saga),
      payload: reply.payload,
      headers: { [MESSAGE_HEADERS.saga]: saga, [MESSAGE_HEADERS.step]: step },
    })
  })
}

/**
 * Delivers a reply to its saga in the consumer's transaction. Duplicate replies are ignored. Returns false if
 * the saga has ended or does not exist in this store.
 */
export function deliverReply(
  tx: AnyTransaction,
  message: Pick<Message, 'headers' | 'id'> & { readonly payload: unknown },
): Promise<boolean> {
  return callIn(tx, { subject: 'deliverReply', store: 'tables' }, async (open) => {
    checkArguments('deliverReply', isObject('message', message))
    checkArguments(
      'deliverReply',
      isObject('message.headers', message.headers),
      isName('message.id', message.id, 1_000),
    )
    const { saga, step } = readSagaHeaders('deliverReply', message.headers)
    const identity = parseIdentity(saga)
    return insertSignal(open, {
      sagaId: identity?.id ?? saga,
      ...(identity !== undefined && { incarnation: identity.incarnation }),
      name: `reply:${step}`,
      id: message.id,
      payload: encodeSagaValue('a reply', message.payload),
    })
  })
}

/** Replies reach a saga as signals with a reserved prefix. Operators must not send such signals. */
export function isReply(signalName: string): boolean {
  return signalName.startsWith('reply:')
}

function readSagaHeaders(subject: string, headers: Message['headers']): { saga: string; step: string } {
  const saga = headers[MESSAGE_HEADERS.saga]
  const step = headers[MESSAGE_HEADERS.step]
  if (saga !== undefined && step !== undefined) return { saga, step }
  throw new HoldfastError('CONFIG_INVALID', {
    subject,
    problems: [`the message must have the headers "${MESSAGE_HEADERS.saga}" and "${MESSAGE_HEADERS.step}"`],
  })
}
