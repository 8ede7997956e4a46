import {
  checkSchema,
  type SchemaInput,
  type SchemaOutput,
  type StandardSchemaV1,
} from '../core/validation/standard-schema.ts'
import type { ConsumerBase, HandlerContext } from '../messaging/inbox/consumer-options.ts'
import { applicationTx } from '../store/orm/application-tx.ts'
import type { AnyTransaction } from '../store/store.ts'
import { type Internals, WORK, type WorkDefinition } from './internals.ts'

export type Events = Readonly<Record<string, StandardSchemaV1>>

export interface TopicDefinition<E extends Events> {
  readonly events: E
  readonly key: (data: SchemaOutput<E[keyof E]>) => string
}

export interface PublishOptions {
  readonly id?: string
  readonly delayMs?: number
}

export interface EventContext extends HandlerContext {
  readonly id: string
  readonly key: string
}

export type EventHandlers<Tx, E extends Events> = {
  readonly [Type in keyof E]?: (tx: Tx, data: SchemaOutput<E[Type]>, context: EventContext) => unknown
}

export type TopicConsumerOptions = Pick<
  ConsumerBase,
  'retry' | 'concurrency' | 'handlerTimeoutMs' | 'isolation' | 'ttlMs'
>

export interface Topic<Tx, E extends Events> {
  readonly name: string
  publish<Type extends keyof E & string>(
    tx: Tx,
    type: Type,
    data: SchemaInput<E[Type]>,
    options?: PublishOptions,
  ): Promise<{ readonly id: string }>
  consumer(name: string, handlers: EventHandlers<Tx, E>, options?: TopicConsumerOptions): WorkDefinition
}

export function defineTopic<Tx, E extends Events>(
  owner: Internals,
  topic: string,
  { events, key }: TopicDefinition<E>,
): Topic<Tx, E> {
  // biome-ignore lint/suspicious/noExplicitAny: each event has its own type
  const check = (type: string, data: unknown): any => {
    // A plain error is retried, so an old worker waits for the deploy instead of skipping a new type.
    if (!Object.hasOwn(events, type)) throw new Error(`topic "${topic}" has no event "${type}"`)
    return checkSchema(`event "${type}" of "${topic}"`, events[type] as StandardSchemaV1, data)
  }
  return {
    name: topic,
    async publish(tx, type, given, options) {
      const data = JSON.parse(JSON.stringify(given))
      const message = { ...options, topic, key: key(await check(type, data)), payload: { type, data } }
      return owner.outbox.publish(tx as AnyTransaction, message)
    },
    consumer: (group, handlers, options) => ({
      [WORK]: {
        owner,
        consumer: {
          ...options,
          group,
          topic,
          async handler(open, { id, key, payload }, context) {
            const { type, data } = payload as { type: string; data: unknown }
            if (Object.hasOwn(events, type) && !Object.hasOwn(handlers, type)) return
            const checked = await check(type, data)
            await handlers[type]?.(applicationTx<Tx>(open), checked, { ...context, id, key: key as string })
          },
        },
      },
    }),
  }
}
