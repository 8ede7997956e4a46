import { createHash } from 'node:crypto'
import type { Message } from '../broker/index.ts'
import { checkArguments, checkOptions, hasMethods, isName, isObject } from '../core/arguments.ts'
import { HoldfastError } from '../core/errors.ts'
import type { OutboundMessage, Outbox } from '../outbox/index.ts'
import { callIn } from '../store/call-in.ts'
import type { AnyTransaction, Transaction } from '../store/transaction.ts'
import type { AttemptPhase } from './attempt.ts'
import type { PositionedCall } from './calls/place.ts'
import type { MessageCall } from './context.ts'
import { parseIdentity } from './rows.ts'
import type { SagaRun } from './run.ts'
import { insertSignal } from './signals.ts'
import { encodeSagaValue } from './value.ts'

/** The headers of a saga's message, and of the reply to it. */
export const MESSAGE_HEADERS = {
  saga: 'holdfast-saga',
  step: 'holdfast-step',
  phase: 'holdfast-phase',
  epoch: 'holdfast-epoch',
} as const

/** The message of a step, in one of its phases. */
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

const NAME_MAX = 200

/** A name that brokers take. What would be too long keeps its beginning, and a hash tells it from others. */
function shortened(name: string): string {
  if (name.length <= NAME_MAX) return name
  const hash = createHash('sha256').update(name).digest('base64url')
  return `${name.slice(0, NAME_MAX - hash.length - 1).toWellFormed()}~${hash}`
}

/**
 * Publishes the reply to a saga's message, in the transaction that did what it asked for. `message` is the one received;
 * one that does not come from a saga is a ConfigError.
 */
export function replyToSaga(
  tx: AnyTransaction,
  outbox: Outbox,
  message: Pick<Message, 'headers'>,
  reply: { readonly topic: string; readonly payload: unknown },
): Promise<void> {
  return callIn(tx, { subject: 'replyToSaga', store: 'dialect' }, () =>
    publishReply(tx, outbox, message, reply),
  )
}

async function publishReply(
  tx: AnyTransaction,
  outbox: Outbox,
  message: Pick<Message, 'headers'>,
  reply: { readonly topic: string; readonly payload: unknown },
): Promise<void> {
  checkArguments(
    'replyToSaga',
    hasMethods('outbox', outbox, 'what createOutbox gives', 'publish'),
    isObject('message', message),
    isObject('reply', reply),
  )
  checkOptions(
    'replyToSaga',
    reply,
    ['topic', 'payload'],
    [isObject('message.headers', message.headers), isName('topic', reply.topic)],
  )
  const saga = message.headers[MESSAGE_HEADERS.saga]
  const step = message.headers[MESSAGE_HEADERS.step]
  if (saga === undefined || step === undefined)
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'replyToSaga',
      problems: ['the message has no saga'],
    })
  await outbox.publish(tx, {
    topic: reply.topic,
    key: shortened(saga),
    payload: reply.payload,
    headers: { [MESSAGE_HEADERS.saga]: saga, [MESSAGE_HEADERS.step]: step },
  })
}

/**
 * Delivers a reply to its saga in the consumer's transaction. Returns false if the saga has ended or does not exist here. A reply that
 * is delivered twice counts once.
 */
export function deliverReply(
  tx: AnyTransaction,
  message: Pick<Message, 'headers' | 'id'> & { readonly payload: unknown },
): Promise<boolean> {
  return callIn(tx, { subject: 'deliverReply', store: 'tables' }, (open) => insertReply(open, message))
}

async function insertReply(
  tx: Transaction,
  message: Pick<Message, 'headers' | 'id'> & { readonly payload: unknown },
): Promise<boolean> {
  checkArguments('deliverReply', isObject('message', message))
  checkArguments(
    'deliverReply',
    isObject('message.headers', message.headers),
    isName('message.id', message.id, 1_000),
  )
  const saga = message.headers[MESSAGE_HEADERS.saga]
  const step = message.headers[MESSAGE_HEADERS.step]
  if (saga === undefined || step === undefined)
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'deliverReply',
      problems: ['the message has no saga'],
    })
  const identity = parseIdentity(saga)
  return insertSignal(tx, {
    sagaId: identity?.id ?? saga,
    ...(identity !== undefined && { incarnation: identity.incarnation }),
    name: `reply:${step}`,
    id: message.id,
    payload: encodeSagaValue('a reply', message.payload),
  })
}
