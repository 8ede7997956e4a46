/** An order service whose sagas send messages to a kitchen. Each service has its own database. */

import { randomBytes } from 'node:crypto'
import {
  type Broker,
  databaseBroker,
  defineSagaReplies,
  type OwnTransaction,
  replyToSaga,
  sagaHandler,
  sql,
} from 'holdfast'
import { createMetrics } from 'holdfast/prometheus'
import * as v from 'valibot'
import { freshHoldfast } from '#support/fresh-holdfast'
import type { StoreKind } from '#support/stores'
import { type OpenBroker, openBroker } from '../../messaging/broker/open-broker.ts'
import { EFFECTS, startWorker } from '../stores.ts'

interface Order {
  readonly dish: string
  /** How long the saga waits for the kitchen. */
  readonly patienceMs?: number
}

interface KitchenOptions {
  /** The number of copies of each reply. Each copy has its own message id. */
  readonly replies?: number
  /** Returns the payload of the reply. */
  readonly answer?: (dish: string) => unknown
}

const Dish = v.object({ dish: v.string() })
const DISHES = { events: { cook: Dish, stop: Dish }, key: ({ dish }: { dish: string }) => dish }
const Cooked = v.object({ number: v.number() })

/** Starts the order service. Without `brokerUrl`, both services use the queue in that service's database. */
export async function openServices(kind: StoreKind, brokerUrl?: string) {
  const connections: OpenBroker[] = []
  async function connect(url: string): Promise<Broker> {
    const connection = await openBroker(url)
    connections.push(connection)
    return connection.broker
  }
  const broker = brokerUrl === undefined ? undefined : () => connect(brokerUrl)
  const orders = await freshHoldfast(kind, { broker })
  const { hf } = orders
  const kitchenDatabase = await freshHoldfast(kind, { broker: broker ?? (() => databaseBroker(hf)) })
  const kitchen = kitchenDatabase.hf
  await kitchenDatabase.query(EFFECTS)

  const suffix = randomBytes(4).toString('hex')
  const dishes = hf.topic(`dishes-${suffix}`, DISHES)
  const cooked = defineSagaReplies(hf, `cooked-${suffix}`)
  const order = hf.saga('order', async (s, { dish, patienceMs }: Order) => {
    const reply = { on: cooked, schema: Cooked, ...(patienceMs !== undefined && { timeoutMs: patienceMs }) }
    const compensate = { type: 'stop', data: { dish } } as const
    const { number } = await s.message('cook', dishes, 'cook', { dish }, { reply, compensate })
    return number
  })
  const metrics = createMetrics(hf)
  await startWorker(hf, [order, cooked])

  return {
    hf,
    kitchen,
    order,
    async startKitchen({ replies = 1, answer = (dish) => ({ number: dish.length }) }: KitchenOptions = {}) {
      const note = (tx: OwnTransaction, id: string, what: string) =>
        tx.execute(sql`insert into effects (saga, what) values (${id}, ${what})`)
      const consumer = kitchen.topic(dishes.name, DISHES).consumer('kitchen', {
        cook: sagaHandler(kitchen, async (tx, { dish }, { sagaId, replyTo }) => {
          await note(tx, sagaId, `do ${dish}`)
          for (let i = 0; i < replies; i++) await replyToSaga(kitchen, tx, replyTo, answer(dish))
        }),
        stop: sagaHandler(kitchen, (tx, { dish }, { sagaId }) => note(tx, sagaId, `compensate ${dish}`)),
      })
      await startWorker(kitchen, [consumer])
    },
    /** Counts the replies that the order service has consumed, including those that it has ignored. */
    async handledReplies(): Promise<number> {
      const series = `holdfast_handler_attempts_total{topic="cooked-${suffix}",group="sagas",outcome="handled"} `
      const line = (await metrics()).split('\n').find((one) => one.startsWith(series))
      return Number(line?.slice(series.length) ?? 0)
    },
    async [Symbol.asyncDispose]() {
      metrics[Symbol.dispose]()
      for (const database of [kitchenDatabase, orders]) await database[Symbol.asyncDispose]()
      for (const { close } of connections) await close()
    },
  }
}
