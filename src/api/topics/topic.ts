/**
 * Topics with named events. All events of an entity share one topic and keep their order. By default, a
 * message's payload is `{ "type": …, "data": … }`.
 */

import * as v from 'valibot'
import { hashToUuid } from '../../core/text/uuid.ts'
import { checkArguments, isFunction, isName, isObject, isSchema } from '../../core/validation/arguments.ts'
import {
  count,
  type EntriesOf,
  flag,
  functionOf,
  lifetimeMs,
  lifetimeOrForever,
  oneOf,
  resolveOptions,
  storedName,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import type { SchemaInput, SchemaOutput, StandardSchemaV1 } from '../../core/validation/standard-schema.ts'
import type { SubjectOption } from '../../core/validation/subject.ts'
import { applicationHeaders } from '../../messaging/broker/record.ts'
import {
  type BatchHandler,
  ConsumerOptions,
  fitsWithTopic,
  type Handler,
  type HandlerContext,
  IGNORED,
} from '../../messaging/inbox/consumer-options.ts'
import { recordEvents } from '../../messaging/inbox/event-records.ts'
import { type ReceivedMessage, storableName } from '../../messaging/inbox/received-message.ts'
import { hashOfHandlers } from '../../messaging/inbox/renamed-consumers.ts'
import { EVENT_RETENTION_MS } from '../../messaging/queue/retention-header.ts'
import { setCause } from '../../primitives/idempotency/cause.ts'
import { IDEMPOTENCY_RECORD_KEY_MAX } from '../../primitives/idempotency/record-key.ts'
import { applicationTx, checkHasRun } from '../../store/orm/application-tx.ts'
import type { Transaction } from '../../store/store.ts'
import { runSteps } from '../../store/transaction/steps.ts'
import type { CommandTopic } from '../../work/definition/message-options.ts'
import { MESSAGE_HEADERS } from '../../work/saga/message-step.ts'
import { admitSagaMessage, recordDeadCommand, sagaHandlers } from '../barriers.ts'
import { type ClientRecord, handleRecord } from '../handle-record.ts'
import {
  type AnyHoldfast,
  type DefinedConsumer,
  INTERNALS,
  type Internals,
  WORK,
  type WorkDefinition,
} from '../internals.ts'
import { type Decode, type Encode, TopicFormat } from './topic-format.ts'
import { type PublishOptions, publishingMethods } from './topic-publishing.ts'

/** The schema of each event type. Any Standard Schema works, for example from zod, valibot or arktype. */
export type EventSchemas = Readonly<Record<string, StandardSchemaV1>>

export interface TopicDefinition<E extends EventSchemas> {
  /** A Standard Schema for each event type, for example from zod, valibot or arktype. */
  readonly events: E
  /** Returns the id of the event's entity. Events with the same key are handled in order, one at a time. */
  readonly key: (data: SchemaOutput<E[keyof E]>) => string
  /**
   * Returns the person whose data the event has, such as `customer/42`. `holdfast erase --subject` finds the event by
   * this value, whose hash travels in the header `holdfast-subject`. Default: nobody.
   */
  readonly subject?: ((data: SchemaOutput<E[keyof E]>) => string | null | undefined) | undefined
  /**
   * The order of two events with the same key, if transactions that share no row commit them at the same moment. With
   * `publish` (the default), they can be handled in either order. With `commit`, they are handled in the order of their
   * commits. For that, `publish` locks the key until the transaction ends, so other publishers of that key wait.
   */
  readonly order?: 'publish' | 'commit' | undefined
  /**
   * The maximum size of an event as JSON, in UTF-8 bytes. A binary value is measured after base64 encoding.
   * `publish` rejects a larger event. Default 1 MiB.
   */
  readonly maxPayloadBytes?: number | undefined
  /**
   * The queue in the database deletes an event at this age, once all consumers have handled it. A consumer
   * that you add later gets only the events that are still there. Pass `false` to keep the events forever. Each
   * event stores the value, so a change affects only new events. Default: one hour.
   */
  readonly retentionMs?: number | false | undefined
  /**
   * The queue in the database deletes an event at this age even if a consumer has not handled it. That
   * consumer then never gets the event. Default: an unhandled event is kept forever.
   */
  readonly maxRetentionMs?: number | undefined
  /**
   * Sends this topic through an entry of the option `brokers` of `holdfast`. Default: the option `broker` of
   * `holdfast`, or else the queue in the database.
   */
  readonly broker?: string | undefined
  /**
   * Converts an event to the record that the broker carries. Use it if other systems expect their own format.
   * It runs inside `publish`, so if it throws, the caller gets the error before the commit. Default: the JSON
   * `{ type, data }`.
   */
  readonly encode?: Encode<EventToEncode<E>> | undefined
  /**
   * Returns the event in a record, or undefined to skip the record. If it throws, the record becomes a dead
   * letter. If it returns a promise that rejects, the record is retried. By default, the record is read as the
   * JSON `{ type, data }`.
   *
   * A dead letter shows a binary value in base64. Its header `holdfast-record` then says so, and holds binary
   * keys and headers. Its id can end in `~` and a hash, because different records may have the same id until
   * `decode` has run.
   *
   * @example
   * ```ts
   * hf.topic('scans', {
   *   events: { scanned: Scan },
   *   key: (scan) => scan.sku,
   *   decode: (record) => ({ type: 'scanned', data: record.json() }),
   * })
   * ```
   */
  readonly decode?: Decode | undefined
}

/** The argument of `encode`. Check `type` to narrow `data`. */
export type EventToEncode<E extends EventSchemas> = {
  [Type in keyof E & string]: {
    readonly type: Type
    readonly data: SchemaInput<E[Type]>
    readonly key: string
    readonly id: string
  }
}[keyof E & string]

/** An item of `publishMany`: the arguments of `publish` in one object. */
export type EventToPublish<E extends EventSchemas> = {
  [Type in keyof E]: { readonly type: Type; readonly data: SchemaInput<E[Type]> } & PublishOptions
}[keyof E]

export interface EventInfo {
  readonly id: string
  /** Events with the same key keep their order. Many events can share it, so it cannot identify one. */
  readonly key: string
  /**
   * A UUID for services that detect duplicates. All deliveries of this event to this consumer share it. It is derived from
   * the consumer's name, so it changes with a rename.
   */
  readonly idempotencyKey: string
  readonly headers: Readonly<Record<string, string>>
  /** The time of `publish`, on the clock of the publisher's database. */
  readonly publishedAtMs: number
}

export interface EventContext extends EventInfo, HandlerContext {}

/** An event as a batch handler receives it. Check `type` to narrow `data`. */
export type ReceivedEvent<E extends EventSchemas> = {
  [Type in keyof E]: EventInfo & { readonly type: Type; readonly data: SchemaOutput<E[Type]> }
}[keyof E]

export type EventHandlers<Tx, E extends EventSchemas> = {
  readonly [Type in keyof E]?: (tx: Tx, data: SchemaOutput<E[Type]>, context: EventContext) => unknown
}

/**
 * | failure | uses up an attempt | what happens next |
 * | --- | --- | --- |
 * | The handler cannot acquire a lock, because the lock engine is down | no | retries until it is back |
 * | The handler throws `new HoldfastError('MESSAGE_INVALID', { reason })` | | a dead letter immediately |
 * | The handler's connection breaks or goes silent, although the database works | from the third time in a row | a retry after the delay |
 * | The worker stops or loses its lease | no | the next worker runs the handler again |
 *
 * Errors that you throw have the same meaning as in a job. However, a Holdfast error that would fail a job
 * immediately, such as `PAYLOAD_INVALID` from `publish`, is retried in a handler unless `retry.isFinal` says
 * otherwise. If a batch fails with a final error, its events are first handled one by one.
 *
 * After a deadlock, a serialization failure or a version conflict, Holdfast first repeats the transaction
 * within the same attempt.
 *
 * Retries use at most half of a consumer's handlers, so that new events keep moving. If many keys fail
 * together, a retry can therefore start later than its delay says.
 *
 * A *poison message* is an event that keeps crashing its process, for example by exhausting its memory. To
 * find such an event, the consumer reacts to two crashes by running the events that were in flight one at a
 * time. From then on, each crash uses up one of that event's attempts. After five such crashes, it becomes a
 * dead letter, even if it has attempts left.
 */
export interface TopicConsumerOptions extends Omit<ConsumerOptions, 'from'> {
  /**
   * Where a new consumer begins. With `earliest` (the default), it first handles all events that the topic has retained.
   * `beginning` does the same, but the worker refuses to start if any have expired, or if they travel through Kafka,
   * RabbitMQ or NATS. With `latest`, it handles only new events. A consumer that has run before always continues where
   * it has stopped.
   */
  readonly from?: 'beginning' | 'earliest' | 'latest' | undefined
  /**
   * Set it to false if your own client reads the broker and calls `handle`. A worker then does not read the
   * topic for this consumer. Default true.
   */
  readonly subscribe?: boolean | undefined
}

export interface TopicConsumer extends WorkDefinition {
  /**
   * Handles a record that your own client has received, in one transaction. Acknowledge the record after the
   * promise has resolved. However often you pass a record, it takes effect once.
   *
   * Order, retries and dead letters are up to your client.
   *
   * @throws the handler's error; MESSAGE_INVALID if the record cannot be read or the schema rejects it;
   *   CONFIG_INVALID without any id
   * @example
   * ```ts
   * await tickets.handle({ ...message, id: `${partition}/${message.offset}/${message.timestamp}` })
   * ```
   */
  handle(record: ClientRecord): Promise<void>
}

export interface BatchConsumerOptions extends TopicConsumerOptions {
  /** The maximum number of events in one transaction. Default 100. */
  readonly maxBatchSize?: number | undefined
}

export interface Topic<Tx, E extends EventSchemas> extends CommandTopic<E> {
  readonly name: string
  /**
   * Adds an event to your transaction. If the transaction commits, each consumer handles the event. If it
   * rolls back, no consumer sees the event.
   *
   * If you have no other writes, pass `hf` instead of `tx`. The event has then committed when the promise
   * resolves. Inside the callback of a transaction, `hf` is rejected, because the event would survive a
   * rollback. If you pass `hf` inside a job or a step, pass an `id` too, so that consumers skip the event of a
   * retry. Without one, the call throws CONFIG_INVALID, and the calling work becomes stuck.
   *
   * The event travels as JSON, and the schema checks that JSON. A `Date` becomes a string, so its schema must
   * accept a string, as `z.coerce.date()` does.
   *
   * If the schema strips a field, that field is neither stored nor sent. So add a new field to the
   * publisher's schema too, and not only to the consumer's.
   *
   * @throws PAYLOAD_INVALID with the path of each invalid field, or CONFIG_INVALID. The event is not added.
   * @see Richardson, "Microservices Patterns" (2018), transactional outbox
   * @example
   * ```ts
   * await hf.transaction((tx) => orders.publish(tx, 'paid', order))
   * ```
   */
  publish<Type extends keyof E & string>(
    tx: Tx | AnyHoldfast,
    type: Type,
    data: SchemaInput<E[Type]>,
    options?: PublishOptions,
  ): Promise<{ readonly id: string }>
  /**
   * Like `publish` for each event in turn, but one statement inserts them all. Use it for imports and other long lists,
   * because in a database library's transaction, each `publish` takes a round trip. Returns the ids in the same order.
   *
   * @throws the errors of `publish`, which name the index of the event. No event is added then.
   * @example
   * ```ts
   * await hf.transaction((tx) => orders.publishMany(tx, [{ type: 'paid', data: order, id: `paid-${order.id}` }]))
   * ```
   */
  publishMany(tx: Tx | AnyHoldfast, events: readonly EventToPublish<E>[]): Promise<{ readonly id: string }[]>
  /**
   * Cancels the events that were published with `delayMs` and this id. If your transaction rolls back, they stay.
   *
   * To reschedule an event, publish it with a new id. If the old event was already handled, consumers would skip
   * another with its id as a duplicate.
   *
   * @returns true if the events were cancelled in time, so that no consumer receives them. False if the event
   *   is already on its way, had no delay, or is unknown. An event of another transaction is unknown until
   *   that commits.
   * @throws CONFIG_INVALID if the id is invalid
   * @example
   * ```ts
   * const reminder = await hf.transaction((tx) => orders.publish(tx, 'paid', order, { delayMs: 60_000 }))
   * const moved = await hf.transaction(async (tx) => {
   *   await orders.cancel(tx, reminder.id)
   *   return orders.publish(tx, 'paid', order, { delayMs: 120_000 }) // store its id for the next move
   * })
   * ```
   */
  cancel(tx: Tx | AnyHoldfast, id: string): Promise<boolean>
  /**
   * Defines a consumer, which handles each event of this topic in a transaction. Add it to the list of a
   * worker. A handler can run several times for one event, but its writes through `tx` commit only once. Pass
   * the `idempotencyKey` of its context to other services.
   *
   * If a handler throws, the event is retried, and later events with its key wait. After the last attempt, or
   * after an error with `final: true`, the event is stored as a dead letter for an operator.
   *
   * If the topic declares a type and you pass no handler for it, its events are skipped. If the topic does
   * not declare an event's type, the event is retried, so that an old worker does not drop a new event during
   * a deploy.
   *
   * Holdfast remembers the handled events under `name`. Run `holdfast consumers rename` before you change it.
   *
   * @throws CONFIG_INVALID for an invalid name or option, or a handler of an undeclared type
   * @example
   * ```ts
   * const tickets = orders.consumer('tickets', { paid: (tx, order) => issue(tx, order) })
   * ```
   */
  consumer(name: string, handlers: EventHandlers<Tx, E>, options?: TopicConsumerOptions): TopicConsumer
  /**
   * Like `consumer`, but handles several events of any type in one transaction, which saves commits. Events
   * with the same key are in order.
   *
   * If the handler throws, the whole batch rolls back, and its events are retried one by one. Calls to other
   * services then repeat, even for the events that had no problem.
   *
   * A batch keeps its row locks until its last event is done. So one slow event delays the others, and two
   * batches that update the same rows can deadlock.
   *
   * The failed batch does not use up an attempt of its events.
   *
   * @example
   * ```ts
   * const tickets = orders.batchConsumer('tickets', async (tx, events) => {
   *   for (const { type, data } of events) if (type === 'paid') await issue(tx, data)
   * })
   * ```
   */
  batchConsumer(
    name: string,
    handler: (tx: Tx, events: readonly ReceivedEvent<E>[], context: HandlerContext) => unknown,
    options?: BatchConsumerOptions,
  ): TopicConsumer
}

const Definition = v.object({
  events: valueThat<EventSchemas>(
    'an object with at least one event',
    (events) => isObject('events', events) === true && Object.keys(events as object).length > 0,
  ),
  key: functionOf<(data: unknown) => string>(),
  subject: v.optional(functionOf<SubjectOption>()),
  order: v.optional(oneOf('publish', 'commit'), 'publish'),
  maxPayloadBytes: v.optional(count(1, 268_435_456), 1_048_576),
  retentionMs: v.optional(lifetimeOrForever({ mayBeZero: true }), EVENT_RETENTION_MS),
  maxRetentionMs: v.optional(lifetimeMs),
  broker: v.optional(storedName()),
  encode: v.optional(functionOf<Encode<unknown>>()),
  decode: v.optional(functionOf<Decode>()),
} satisfies EntriesOf<TopicDefinition<EventSchemas>>)

const consumerEntries = {
  ...ConsumerOptions.entries,
  from: v.optional(oneOf('beginning', 'earliest', 'latest'), 'earliest'),
  subscribe: v.optional(flag, true),
} satisfies EntriesOf<TopicConsumerOptions>
const SingleOptions = v.object(consumerEntries)
const BatchOptions = v.object({ ...consumerEntries, maxBatchSize: v.optional(count(1, 10_000), 100) })

/** @throws CONFIG_INVALID with all problems */
export function defineTopic<Tx, E extends EventSchemas>(
  owner: Internals,
  topic: string,
  definition: TopicDefinition<E>,
): Topic<Tx, E> {
  checkArguments('hf.topic', isName('name', topic, IDEMPOTENCY_RECORD_KEY_MAX.phase))
  const resolved = resolveOptions('hf.topic', Definition, definition)
  const { events, broker, maxPayloadBytes, decode } = resolved
  const transport = broker === undefined ? undefined : owner.brokers.get(broker)
  checkArguments(
    'hf.topic',
    ...Object.entries(events).flatMap(([type, schema]) => [
      isName('an event type', type),
      isSchema(`events.${type}`, schema),
    ]),
    resolved.retentionMs <= (resolved.maxRetentionMs ?? Infinity) ||
      'retentionMs must be at most maxRetentionMs',
    broker === undefined ||
      transport !== undefined ||
      `the brokers option of holdfast() has no entry "${broker}" (known: ${[...owner.brokers.keys()].join(', ') || 'none'})`,
  )
  const { outbox } = transport ?? owner
  const format = new TopicFormat(topic, resolved)

  /** Returns undefined if no handler must run. */
  async function toEvent(
    tx: Transaction,
    defined: TopicConsumer,
    message: ReceivedMessage,
    handlerOf: (type: string) => object | undefined,
  ) {
    const event = await format.toEvent(message, (type) => handlerOf(type) !== undefined)
    if (event === undefined) return undefined
    const { group, retentionMs } = (defined[WORK].consumer ?? defined[WORK].unsubscribed) as DefinedConsumer
    // The inbox has checked only the record's id for duplicates. If `decode` has returned another id, check
    // that one too.
    let keyId = message.recordId
    if (event.id !== message.id) {
      const id = storableName(event.id)
      const [recordId] = await recordEvents(tx, { group, topic, retentionMs }, [{ id, type: event.type }])
      if (recordId === undefined) return undefined
      keyId = recordId === id ? event.id : recordId
    }
    if (message.headers[MESSAGE_HEADERS.saga] !== undefined) {
      const handler = handlerOf(event.type) as object
      if (!(await admitSagaMessage(owner, tx, { group, topic }, handler, message))) return undefined
    }
    const { key, publishedAtMs } = message
    const idempotencyKey = hashToUuid([group, topic, keyId].join('\0'))
    return { ...event, key: key ?? '', idempotencyKey, headers: applicationHeaders(message), publishedAtMs }
  }

  function define(
    subject: string,
    group: string,
    {
      subscribe,
      from,
      ...work
    }: v.InferOutput<typeof BatchOptions> & Pick<DefinedConsumer, 'handler' | 'batchHandler'>,
    given: {
      readonly handlers: ReadonlyMap<string, object>
      readonly options: TopicConsumerOptions | undefined
    },
  ): TopicConsumer {
    checkArguments(subject, isName('name', group, 150))
    checkArguments(subject, fitsWithTopic(group, topic))
    // All functions from `sagaHandler` have the same text, and their barrier already prevents a repeat.
    const hasBarrier = [...given.handlers.values()].some((handler) => sagaHandlers.has(handler))
    const code = {
      hash: hasBarrier ? undefined : hashOfHandlers(given.handlers),
      hasStart: given.options?.from !== undefined,
      definedNames: consumerNamesOf(owner, topic).add(group),
    }
    const consumer = {
      ...work,
      code,
      onDeadLetter: recordDeadCommand,
      from: from === 'beginning' ? 'earliest' : from,
      needsHistory: from === 'beginning',
      topic,
      name: group,
      group,
      isRaw: decode !== undefined,
      maxPayloadBytes,
      transport,
    }
    return {
      [WORK]: subscribe ? { owner, consumer } : { owner, unsubscribed: consumer },
      handle: (record) => handleRecord(owner, consumer, record),
    }
  }

  return {
    [INTERNALS]: {
      outbox,
      events: definition.events,
      toMessage: (type, data) => runSteps(format.toMessage(type, data)),
    },
    name: topic,

    ...publishingMethods(owner.store, outbox, topic, format),

    consumer(name, given, options) {
      checkArguments('topic.consumer', isObject('handlers', given))
      const handlers = new Map(
        Object.entries(given) as [string, NonNullable<EventHandlers<Tx, EventSchemas>[string]>][],
      )
      checkArguments(
        'topic.consumer',
        handlers.size > 0 || 'handlers must have a function for at least one event',
        ...[...handlers].map(([type, handler]) =>
          format.declares(type) === true ? isFunction(`handlers.${type}`, handler) : format.declares(type),
        ),
      )
      const tuning = resolveOptions('topic.consumer', SingleOptions, options)
      const handler: Handler = async (open, message, context) => {
        const event = await toEvent(open, defined, message, (type) => handlers.get(type))
        if (event === undefined) return IGNORED
        const { type, data, ...info } = event
        setCause(open, () => causeOf(event))
        checkHasRun(await handlers.get(type)?.(applicationTx<Tx>(open), data, { ...info, ...context }))
        return undefined
      }
      const defined = define(
        'topic.consumer',
        name,
        { ...tuning, handler, maxBatchSize: 1 },
        { handlers, options },
      )
      return defined
    },

    batchConsumer(name, handler, options) {
      checkArguments('topic.batchConsumer', isFunction('the handler', handler))
      const tuning = resolveOptions('topic.batchConsumer', BatchOptions, options)
      const batchHandler: BatchHandler = async (open, messages, context) => {
        const received = []
        for (const message of messages) received.push(await toEvent(open, defined, message, () => handler))
        const events = received.filter((event) => event !== undefined)
        setCause(open, () => events.map(causeOf))
        if (events.length > 0)
          checkHasRun(await handler(applicationTx<Tx>(open), events as ReceivedEvent<E>[], context))
      }
      const defined = define(
        'topic.batchConsumer',
        name,
        { ...tuning, batchHandler },
        { handlers: new Map([['', handler]]), options },
      )
      return defined
    },
  }
}

const consumerNames = new WeakMap<Internals, Map<string, Set<string>>>()

function consumerNamesOf(owner: Internals, topic: string): Set<string> {
  const topics = consumerNames.get(owner) ?? new Map<string, Set<string>>()
  const names = topics.get(topic) ?? new Set()
  consumerNames.set(owner, topics.set(topic, names))
  return names
}

/**
 * The time tells an event apart from a later one that reuses its id. An id that Holdfast has derived, a UUID of version
 * 8, is never reused, and its event has another time if a failover makes a handler publish it again.
 */
function causeOf(event: {
  readonly id: string
  readonly idempotencyKey: string
  readonly publishedAtMs: number
}) {
  return /^[\da-f]{8}-[\da-f]{4}-8/.test(event.id)
    ? event.idempotencyKey
    : [event.idempotencyKey, event.publishedAtMs]
}
