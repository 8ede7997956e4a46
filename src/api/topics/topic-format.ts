/** Converts the events of a topic to messages and back. See docs/design/messages.md. */

import { randomUUID } from 'node:crypto'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isName, isObject, show } from '../../core/validation/arguments.ts'
import { isTooDeep, nestingError } from '../../core/validation/nesting.ts'
import { checkSchema, type StandardSchemaV1 } from '../../core/validation/standard-schema.ts'
import { type SubjectOption, subjectOf } from '../../core/validation/subject.ts'
import {
  type BrokerRecord,
  brokerRecordOf,
  contentOf,
  eventIdOf,
  type MessageContent,
  type RawRecord,
  toBytes,
} from '../../messaging/broker/record.ts'
import { checkSize, toCheckedJson } from '../../messaging/checked-json.ts'
import { TYPE_HEADER } from '../../messaging/event-type.ts'
import type { ReceivedMessage } from '../../messaging/inbox/received-message.ts'
import { schemaRejection } from '../../messaging/inbox/schema-rejection.ts'
import { EncodedPayload, type OutboundMessage } from '../../messaging/outbox/message.ts'
import { type EventRetention, retentionHeader } from '../../messaging/queue/retention-header.ts'
import { stripFields } from '../../messaging/strip-fields.ts'
import { subjectHeader } from '../../messaging/subject-header.ts'
import { type Steps, wait } from '../../store/transaction/steps.ts'

/** The result of a topic's `encode`. A string stands for its UTF-8 bytes. */
export interface EncodedRecord {
  /** Null is a tombstone. */
  readonly value: string | Uint8Array | null
  /** The record's key on Kafka. Default: the key of the event. */
  readonly key?: string | Uint8Array | null | undefined
  readonly headers?: Readonly<Record<string, string | Uint8Array | undefined>> | undefined
  /** The routing key on RabbitMQ, or the subject on NATS. */
  readonly routingKey?: string | undefined
}

/** The result of a topic's `decode`. */
export interface DecodedEvent {
  readonly type: string | undefined
  /** The schema of `type` checks this value. */
  readonly data: unknown
  /**
   * The producer's id of the event. The consumer skips later records with the same id, and no others. Return one if another
   * program transforms Holdfast's records, because a record that the relay has repeated would otherwise become two events.
   */
  readonly id?: string | undefined
}

export type Encode<Event> = (event: Event) => EncodedRecord | Promise<EncodedRecord>
export type Decode = (record: BrokerRecord) => DecodedEvent | undefined | Promise<DecodedEvent | undefined>

interface FormatOptions extends EventRetention {
  readonly events: Readonly<Record<string, StandardSchemaV1>>
  key(data: unknown): string
  readonly subject?: SubjectOption | undefined
  readonly order: 'publish' | 'commit'
  readonly maxPayloadBytes: number
  readonly encode?: Encode<{ type: string; data: unknown; key: string; id: string }> | undefined
  readonly decode?: Decode | undefined
}

type Given = Pick<OutboundMessage, 'id' | 'headers' | 'delayMs'>

export class TopicFormat {
  readonly #topic: string
  readonly #options: FormatOptions
  readonly #types: ReadonlyMap<string, EventType>

  constructor(topic: string, options: FormatOptions) {
    this.#topic = topic
    this.#options = options
    this.#types = new Map(
      Object.entries(options.events).map(([type, schema]) => {
        const head = `{"type":${JSON.stringify(type)},"data":`
        const maxDataBytes = options.maxPayloadBytes - Buffer.byteLength(head) - 1
        return [type, { schema, subject: `event "${type}" of "${topic}"`, head, maxDataBytes }]
      }),
    )
  }

  /** Returns true if the topic declares this event type, and otherwise an error message. */
  declares(type: unknown): true | string {
    const declared = () => [...this.#types.keys()].join(', ')
    return (
      this.#types.has(type as string) ||
      `topic "${this.#topic}" has no event ${show(type)} (declared: ${declared()})`
    )
  }

  *toMessage(type: string, data: unknown, options?: Given): Steps<OutboundMessage> {
    checkArguments('topic.publish', this.declares(type))
    const { encode, decode, order, maxPayloadBytes } = this.#options
    const { schema, subject, head, maxDataBytes } = this.#types.get(type) as EventType
    const topic = this.#topic
    if (encode === undefined) {
      checkArguments(
        'topic.publish',
        decode === undefined || `topic "${topic}" has decode, so it needs encode to publish`,
      )
      const { json, output } = yield* toCheckedJson(subject, schema, data, maxDataBytes)
      return {
        ...this.#withOwnHeaders(options, output),
        topic,
        key: this.#keyOf(output),
        payload: new EncodedPayload(`${head}${json}}`, order),
      }
    }
    if (isTooDeep(data)) throw nestingError(subject)
    const output = yield* wait(checkSchema(subject, schema, data))
    const key = this.#keyOf(output)
    const given = this.#withOwnHeaders(options, output)
    const reduced = yield* stripFields(subject, schema, data, output)
    const id = given?.id ?? randomUUID()
    const record = toRawRecord(yield* wait(encode({ type, data: reduced, key, id })), key)
    // Check the bytes too, because the text of a huge value would fill the heap.
    checkSize(subject, record.value ?? '', maxPayloadBytes)
    const content = contentOf(record, key)
    checkSize(subject, content.payload, maxPayloadBytes)
    const headers = {
      ...given?.headers,
      ...content.headers,
      ...(given?.id !== undefined && { [TYPE_HEADER]: type }),
    }
    if (decode !== undefined) {
      // Check now that consumers can read the record.
      const read = yield* wait(this.#decode({ ...content, headers }))
      checkArguments('topic.publish', read === undefined || this.declares(read.type))
      if (read !== undefined) yield* wait(this.#check(read))
    }
    return { ...given, id, topic, key, headers, payload: new EncodedPayload(content.payload, order) }
  }

  /**
   * Returns undefined for a record that `decode` skips, and for a type that `isWanted` rejects.
   * @throws MESSAGE_INVALID if the record cannot be read, or the schema rejects it
   */
  async toEvent(message: ReceivedMessage, isWanted: (type: string) => boolean) {
    const event =
      this.#options.decode === undefined
        ? this.#unwrap(message)
        : await this.#decode(message as ReceivedMessage<string>)
    if (event === undefined) return undefined
    const declared = this.declares(event.type)
    if (declared !== true)
      throw new HoldfastError('HANDLER_MISSING', { reason: `${declared}; deploy a worker that declares it` })
    if (!isWanted(event.type)) return undefined
    try {
      return { type: event.type, data: await this.#check(event), id: event.id || eventIdOf(message) }
    } catch (error) {
      if (!isHoldfastError(error, 'PAYLOAD_INVALID')) throw error
      throw schemaRejection(error)
    }
  }

  /** Adds the headers for the topic's retention and the event's subject, if there are any. */
  #withOwnHeaders(given: Given | undefined, data: unknown): Given | undefined {
    const retention = retentionHeader(this.#options)
    const subject = subjectOf('topic.publish', this.#options.subject, data)
    if (retention === undefined && subject === null) return given
    return { ...given, headers: { ...given?.headers, ...retention, ...(subject && subjectHeader(subject)) } }
  }

  #keyOf(data: unknown): string {
    const key = this.#options.key(data)
    checkArguments('topic.publish', isName('the result of key()', key))
    return key
  }

  #check({ type, data }: TypedEvent): unknown {
    const { subject, schema } = this.#types.get(type) as EventType
    return checkSchema(subject, schema, data)
  }

  #unwrap({ payload }: ReceivedMessage): TypedEvent {
    const { type, data } = (payload ?? {}) as Partial<DecodedEvent>
    if (typeof type === 'string') return { type, data }
    throw this.#invalid(
      'the payload is not { type, data }; to read another format, give the topic a decode function',
    )
  }

  /**
   * If `decode` throws synchronously, the record is invalid. A rejected promise is retried, because it may come from a
   * schema registry.
   */
  #decode(content: MessageContent): TypedEvent | undefined | Promise<TypedEvent | undefined> {
    const checked = (event: DecodedEvent | undefined): TypedEvent | undefined => {
      if (event === undefined) return undefined
      if (typeof event?.type === 'string' && typeof (event.id ?? '') === 'string') return event as TypedEvent
      throw this.#invalid('decode must return { type, data, id? } with strings as type and id, or undefined')
    }
    let event: ReturnType<Decode>
    try {
      event = this.#options.decode?.(brokerRecordOf(content))
    } catch (cause) {
      throw isHoldfastError(cause, 'MESSAGE_INVALID')
        ? cause
        : this.#invalid('decode threw an error', { cause })
    }
    return event instanceof Promise ? event.then(checked) : checked(event)
  }

  #invalid(problem: string, options?: ErrorOptions): HoldfastError {
    return new HoldfastError('MESSAGE_INVALID', { reason: `message of ${this.#topic}: ${problem}` }, options)
  }
}

type TypedEvent = DecodedEvent & { readonly type: string }

interface EventType {
  readonly schema: StandardSchemaV1
  readonly subject: string
  readonly head: string
  readonly maxDataBytes: number
}

function toRawRecord(encoded: EncodedRecord, eventKey: string): RawRecord {
  checkArguments('topic.publish', isObject('the result of encode()', encoded))
  const { value, key = eventKey, headers = {}, routingKey, ...others } = encoded
  checkArguments('topic.publish', isObject('headers from encode()', headers))
  const entries = Object.entries(headers).filter(([, header]) => header !== undefined)
  const isBytes = (name: string, bytes: unknown) =>
    bytes === null ||
    bytes instanceof Uint8Array ||
    (typeof bytes === 'string' && bytes.isWellFormed()) ||
    `${name} from encode() must be a well-formed string, bytes or null, got ${show(bytes)}`
  checkArguments(
    'topic.publish',
    isBytes('value', value),
    isBytes('key', key),
    ...entries.map(([name, header]) => isBytes(`header "${name}"`, header)),
    routingKey === undefined || routingKey === '' || isName('routingKey from encode()', routingKey, 255),
    ...Object.keys(others).map(
      (name) => `unknown field "${name}" from encode() (known: value, key, headers, routingKey)`,
    ),
  )
  return {
    key: toBytes(key),
    value: toBytes(value),
    headers: entries.map(([name, header]) => [name, toBytes(header)]),
    routingKey,
  }
}
