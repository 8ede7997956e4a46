/**
 * An order service whose sagas send messages to a kitchen. Each service has a database, outbox and consumer.
 */

import { createOutbox, startConsumer, type TestOutbox } from '#support/message-engines'
import { isHoldfastError } from '../../../src/core/errors/errors.ts'
import type { Broker } from '../../../src/messaging/broker/broker.ts'
import { createParticipant } from '../../../src/participant/participant.ts'
import type { StepPhase } from '../../../src/participant/step.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import type { MessageOptions } from '../../../src/work/definition/definition.ts'
import {
  deliverReply,
  MESSAGE_HEADERS,
  replyAddressOf,
  replyMessage,
} from '../../../src/work/saga/message-step.ts'
import { type Saga, saga } from '../engine.ts'
import { commands, replies } from '../parts.ts'

export interface Topics {
  readonly orders: string
  readonly replies: string
}

export interface Order {
  readonly dish: string
  /** How long the saga waits for the kitchen. */
  readonly patienceMs?: number
}

/** Sends the order to the kitchen and returns the number in the kitchen's reply. */
export function orderSaga(outbox: TestOutbox, topics: Topics): Saga<Order, number> {
  return saga('order', async (s, { dish, patienceMs }) => {
    const reply: MessageOptions<{ number: number }, never>['reply'] & object = {
      on: replies(topics.replies),
      schema: { '~standard': { version: 1, vendor: 'test', validate: hasNumber } },
      ...(patienceMs !== undefined && { timeoutMs: patienceMs }),
    }
    const { number } = await s.message(
      'cook',
      commands(outbox, topics.orders, s.sagaId),
      'cook',
      { dish },
      {
        reply,
        compensate: { type: 'stop', data: { dish } },
      },
    )
    return number
  })
}

function hasNumber(value: unknown) {
  const { number } = (value ?? {}) as { number?: unknown }
  return typeof number === 'number'
    ? { value: { number } }
    : { issues: [{ message: 'a number is missing', path: ['number'] }] }
}

/** Delivers replies to their sagas, and collects the results of `deliverReply` in `delivered`. */
export function receiveReplies(store: Store, broker: Broker, topics: Topics, group = 'orders') {
  const delivered: boolean[] = []
  const consumer = startConsumer(store, {
    broker,
    topic: topics.replies,
    group,
    handler: async (tx, message) => void delivered.push(await deliverReply(tx, message)),
  })
  return Object.assign(consumer, { delivered })
}

export interface KitchenOptions {
  /** The number of copies of each reply. Each copy has its own message id. */
  readonly replies?: number
  /** Returns the payload of the reply. */
  readonly answer?: (dish: string) => unknown
}

/**
 * Starts the kitchen. It handles orders and compensations through a barrier, and replies in the same
 * transaction.
 */
export function kitchen(
  store: Store,
  broker: Broker,
  topics: Topics,
  { replies = 1, answer = (dish) => ({ number: dish.length }) }: KitchenOptions = {},
) {
  const outbox = createOutbox(store)
  const participant = createParticipant(store, 'kitchen')
  const relay = outbox.relay({ broker })
  const consumer = startConsumer(store, {
    broker,
    topic: topics.orders,
    group: 'kitchen',
    handler: async (tx, message) => {
      const { headers } = message
      const { dish } = message.payload as { dish: string }
      const call = {
        saga: headers[MESSAGE_HEADERS.saga] as string,
        step: headers[MESSAGE_HEADERS.step] as string,
        phase: headers[MESSAGE_HEADERS.phase] as StepPhase,
        epoch: BigInt(headers[MESSAGE_HEADERS.epoch] as string),
      }
      try {
        await participant.run(tx, call, async () => {
          await tx.execute(
            sql`insert into effects (saga, what) values (${call.saga.replace(/~\w+$/, '')}, ${`${call.phase} ${dish}`})`,
          )
        })
      } catch (error) {
        if (isHoldfastError(error, 'STEP_COMPENSATED')) return // the order arrived after its compensation
        throw error
      }
      if (call.phase !== 'do') return
      for (let i = 0; i < replies; i++)
        await outbox.publish(tx, replyMessage(replyAddressOf(headers) as string, answer(dish)))
    },
  })
  return {
    consumer,
    async [Symbol.asyncDispose]() {
      await consumer.stop()
      await relay.stop()
    },
  }
}
