/** `consumer.handle`, for applications that read the broker with their own client. */

import { CONTEXT_HEADER, restoreContext } from '../core/context/carrier.ts'
import { HoldfastError } from '../core/errors/errors.ts'
import { checkArguments, isObject } from '../core/validation/arguments.ts'
import { fromWire } from '../messaging/broker/envelope.ts'
import { type RawHeader, toBytes } from '../messaging/broker/record.ts'
import { resolveGroups } from '../messaging/inbox/consumer-life-cycle.ts'
import { type Fallback, runOrFallBack } from '../messaging/inbox/fallback.ts'
import { handleMessage } from '../messaging/inbox/handle.ts'
import { type ReceivedMessage, toStorableMessage } from '../messaging/inbox/received-message.ts'
import { traceHandling } from '../messaging/inbox/trace-handling.ts'
import { runForRequest } from '../primitives/callback/run-application-code.ts'
import { refuseNesting } from '../store/orm/application-tx.ts'
import type { DefinedConsumer, Internals } from './internals.ts'

/** A record as your own client has received it. */
export interface ClientRecord {
  /**
   * Identifies the record in all its deliveries, for example by partition, offset and timestamp. The header
   * `holdfast-id` takes precedence, unless another program has changed the record's key or value.
   */
  readonly id?: string | undefined
  /**
   * The record's key. Omit it if your client does not expose keys, and do not pass null instead. Null means
   * that the key is empty, so a record that Holdfast has sent with a key would look modified, and its
   * duplicate would be handled as a new event.
   */
  readonly key?: string | Uint8Array | null | undefined
  readonly value: string | Uint8Array | null
  readonly headers?: Readonly<Record<string, unknown>> | undefined
  readonly routingKey?: string | undefined
}

const resolved = new WeakSet<DefinedConsumer>()

export async function handleRecord(
  { store, log }: Internals,
  consumer: DefinedConsumer,
  record: ClientRecord,
): Promise<void> {
  const { topic, batchHandler, handlerTimeoutMs: timeoutMs, isolation } = consumer
  checkArguments('consumer.handle', isObject('record', record))
  const { id, key, value, headers = {}, routingKey } = record
  checkArguments(
    'consumer.handle',
    value === null ||
      typeof value === 'string' ||
      value instanceof Uint8Array ||
      'value must be a string, bytes or null',
    (isObject('headers', headers) === true && !(Symbol.iterator in headers)) ||
      'headers must be a plain object',
    typeof (routingKey ?? '') === 'string' || 'routingKey must be a string',
  )
  refuseNesting('consumer.handle', store)
  const refuse = (): never => {
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'consumer.handle',
      problems: [
        'holdfast-id' in headers
          ? 'the key or the value differs from what Holdfast has sent, ' +
            'so the record needs an id other than its holdfast-id header'
          : 'a record without the holdfast-id header needs an id',
      ],
    })
  }
  const list = Object.entries(headers).flatMap(([name, all]) =>
    [all].flat().map((one): RawHeader => [name, toBytes(one)]),
  )
  const raw = { key: toBytes(key), value: toBytes(value), headers: list, routingKey }
  const message = toStorableMessage(
    fromWire(raw, {
      topic,
      mayDecodeId: consumer.isRaw,
      producerId: typeof id === 'string' ? id : undefined,
      id: refuse,
      isKeyUnknown: key === undefined,
      orderKey: topic,
      storedAtMs: store.clock.now(),
    }),
  )
  if (!resolved.has(consumer)) await resolveGroups(store, [consumer], log)
  resolved.add(consumer)
  const transaction = (fallback?: Fallback) =>
    runForRequest(store, timeoutMs, (supervisor) =>
      store.transaction(
        (tx) => {
          const handler = fallback ?? consumer.handler
          const context = { signal: tx.signal, attempt: 1 }
          const work = (received: ReceivedMessage) =>
            supervisor.call([tx], () =>
              handler === undefined
                ? batchHandler?.(tx, [received], context)
                : handler(tx, received, context),
            )
          return handleMessage(tx, message, work, consumer)
        },
        { ...supervisor.limits, isolation },
      ),
    )
  const attempt = () => runOrFallBack(transaction)
  const call = { group: consumer.group, topic, messages: [message], broker: undefined, attempt: undefined }
  await restoreContext(store.context, message.headers[CONTEXT_HEADER], () => traceHandling(call, attempt))
}
