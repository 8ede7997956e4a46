/**
 * A process of brokers.test.ts. As `web`, it places orders until its input has a line. As `worker`, it relays and handles
 * their events, and publishes a second event for each order from a handler.
 */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast, type OwnTransaction, sql } from 'holdfast'
import * as v from 'valibot'
import { openBroker } from '../../../messaging/broker/open-broker.ts'
import { diceOf } from '../dice.ts'

export interface BrokerDeployment {
  readonly role: 'web' | 'worker'
  readonly seed: number
  readonly databaseUrl: string
  readonly brokerUrl: string
  readonly topic: string
}

const ORDERS_PER_SECOND = 15

const { role, seed, databaseUrl, brokerUrl, topic }: BrokerDeployment = JSON.parse(process.argv[2] as string)
const dice = diceOf(seed)
const hf = holdfast(databaseUrl, {
  broker: async () => (await openBroker(brokerUrl, { partitions: 4 })).broker,
})

/** `count` numbers the orders of a key. A failover can issue a number again, but never an id. */
const Event = v.object({ id: v.string(), key: v.string(), count: v.number() })
type Event = v.InferOutput<typeof Event>
const events = hf.topic(topic, { events: { placed: Event, billed: Event }, key: (event) => event.key })

const write = (tx: OwnTransaction, { id, key, count }: Event, step: string) =>
  tx.execute(sql`insert into effect (id, step, key, count) values (${id}, ${step}, ${key}, ${count})`)

async function place(): Promise<void> {
  const [id, key] = [randomUUID(), `key-${dice.below(8)}`]
  await hf.transaction(async (tx) => {
    const [row] = await tx.query(sql`
      insert into counter as c values (${key}, 1)
      on conflict (key) do update set count = c.count + 1
      returning count`)
    const event = { id, key, count: Number(row?.count) }
    await write(tx, event, 'order')
    await events.publish(tx, 'placed', event)
  })
}

const single = events.consumer('single', {
  // The handler is slow, so that a standby often has an event but not its effect.
  async placed(tx, event, { attempt }) {
    await sleep(dice.below(200))
    if (attempt === 1 && dice.chance(0.05)) throw new Error('try again')
    await write(tx, event, 'single placed')
    await events.publish(tx, 'billed', event, { id: `${event.id}/billed` })
  },
  billed: (tx, event) => write(tx, event, 'single billed'),
})
const batch = events.batchConsumer('batch', async (tx, received) => {
  for (const { type, data } of received) await write(tx, data, `batch ${type}`)
})

if (role === 'worker') await hf.worker([single, batch]).start()
console.log('"ready"')

let isOpen = role === 'web'
process.stdin.once('data', () => {
  isOpen = false
})
while (isOpen) {
  place().catch(() => {}) // the client's request fails during a failover
  await sleep(dice.below(2_000 / ORDERS_PER_SECOND))
}
