/** Delivers the events of a topic to the HTTP or Thrift endpoint of a service. */

import { type AnyHoldfast, INTERNALS, WORK, type WorkDefinition } from '../api/internals.ts'
import { foreignTrace } from '../core/context/trace.ts'
import { HoldfastError, isHoldfastError } from '../core/errors/errors.ts'
import { parseHttpAddress } from '../core/text/secrets.ts'
import { parseJsonOr } from '../core/validation/json.ts'
import { defaultsOf } from '../core/validation/option-schemas.ts'
import { ConsumerOptions } from '../messaging/inbox/consumer-options.ts'
import type { ReceivedMessage } from '../messaging/inbox/received-message.ts'
import { sendThriftCall } from '../participant/thrift/send.ts'
import { parseThriftTarget } from '../participant/thrift/target.ts'
import { errorIn, httpFailure, noHttpAnswer, thriftFailure } from '../participant/unanswered.ts'
import { type NoAnswerError, postJson } from '../primitives/http/post-json.ts'
import { holdfastEvent } from '../primitives/thrift/idl.ts'
import type { ServiceConfig } from './config.ts'
import type { Endpoint } from './endpoint.ts'
import type { CallLimits } from './open-calls.ts'

const MAX_PAYLOAD_BYTES = 1_048_576

/**
 * Defines the consumer that delivers one topic to one service. Each service has its own consumers, so
 * services do not delay each other. The group name has the prefix `serve-`, because the service may record
 * handled events under its own name in the same database, and the two records must not collide.
 */
export function defineDelivery(
  hf: AnyHoldfast,
  { name, retry }: ServiceConfig,
  endpoint: Endpoint,
  topic: string,
): WorkDefinition {
  const group = `serve-${name}`
  async function forward(message: ReceivedMessage, signal: AbortSignal): Promise<void> {
    if (parseJsonOr(message.payload as string, undefined) === undefined)
      throw new HoldfastError('MESSAGE_INVALID', { reason: `message of ${topic}: payload is not valid JSON` })
    try {
      await endpoint.calls.runEvent(signal, (limits) =>
        endpoint.kind === 'http' ? post(endpoint, message, limits) : call(endpoint, message, limits),
      )
    } catch (error) {
      if (!isHoldfastError(error, 'STEP_UNANSWERED')) throw error
      if (isHoldfastError(error.cause, 'HANDLER_MISSING')) throw error.cause
      throw new DeliveryError(error.details, error.cause)
    }
  }
  const consumer = {
    ...defaultsOf(ConsumerOptions),
    topic,
    name: group,
    group,
    concurrencyPerWorker: endpoint.calls.eventLimit,
    retry,
    forward,
    isRaw: true, // the payload is passed on as text, so that large integers stay exact
    handler: async () => {},
    maxBatchSize: 1,
    maxPayloadBytes: MAX_PAYLOAD_BYTES,
  }
  return { [WORK]: { owner: hf[INTERNALS], consumer } }
}

type Unanswered = Pick<
  HoldfastError<'STEP_UNANSWERED'>['details'],
  'reason' | 'isUnavailable' | 'retryAfterMs'
>

class DeliveryError extends Error {
  readonly isUnavailable: boolean
  readonly details: Pick<Unanswered, 'retryAfterMs'>

  constructor({ reason, isUnavailable, retryAfterMs }: Unanswered, cause?: unknown) {
    super(reason, cause === undefined ? {} : { cause })
    this.isUnavailable = isUnavailable
    this.details = { retryAfterMs }
  }
}

async function post(
  { urlOf, access }: Endpoint & { kind: 'http' },
  { id, topic, key, headers, payload }: ReceivedMessage,
  { signal, timeoutMs }: CallLimits,
): Promise<void> {
  const address = parseHttpAddress(urlOf('events'))
  const response = await postJson(address, {
    headers: access.headers,
    trace: foreignTrace(headers),
    body: `${JSON.stringify({ id, topic, key, headers }).slice(0, -1)},"payload":${payload}}`,
    timeoutMs,
    maxAnswerBytes: MAX_PAYLOAD_BYTES,
    signal,
  }).catch((error: NoAnswerError) => {
    throw noHttpAnswer('event', error)
  })
  if (response.status === 200 && Object(parseJsonOr(response.text, undefined)).handled === true) return
  const { code, message } = errorIn(response)
  if (response.status === 400 && code === 'MESSAGE_INVALID') throw rejection(address.shown, message)
  throw httpFailure('event', address.shown, response, '{"handled":true}')
}

async function call(
  { urlOf, access: { token, tls } }: Endpoint & { kind: 'thrift' },
  { id, topic, key, headers, payload }: ReceivedMessage,
  { signal, timeoutMs }: CallLimits,
): Promise<void> {
  const target = parseThriftTarget(urlOf('events'), tls)
  const payloadJson = payload as string
  const headersJson = JSON.stringify(headers)
  const event = { id, topic, key: key ?? undefined, payloadJson, headersJson }
  const reply = await sendThriftCall(
    target,
    holdfastEvent,
    { event, token },
    { subject: 'event', signal, timeoutMs },
  )
  if (reply.success === true) return
  if (reply.invalid?.code === 'MESSAGE_INVALID') throw rejection(target.label, reply.invalid.message)
  throw thriftFailure('event', target.label, reply)
}

function rejection(service: string, message: unknown): Error {
  const detail = typeof message === 'string' ? `: ${message}` : ''
  return new HoldfastError('MESSAGE_INVALID', { reason: `${service} rejected the event${detail}` })
}
