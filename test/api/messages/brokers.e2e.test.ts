import { randomUUID } from 'node:crypto'
import { expect, it, onTestFinished } from 'vitest'
import { describeWith, natsServer, rabbitmqServer } from '#support/servers'
import { until } from '#support/wait'
import { openBroker } from '../../messaging/broker/open-broker.ts'
import { freshShop, Order, openShop, record } from './shop.ts'

describeWith(await rabbitmqServer(), 'RabbitMQ', moves)
describeWith(await natsServer(), 'NATS', moves)

function moves(url: string): void {
  it('keeps events for a consumer that is deployed only after the switch from the database queue to the broker', async () => {
    const { broker, close } = await openBroker(url)
    onTestFinished(close)
    const old = await freshShop('sqlite')
    const next = openShop(old.url, { broker: () => broker })
    const name = randomUUID()
    const topicOf = ({ hf }: typeof old) => hf.topic(name, { events: { placed: Order }, key: () => 'k' })
    const workerOf = (shop: typeof old, group: string) =>
      shop.hf.worker([topicOf(shop).consumer(group, { placed: (tx, { n }) => record(tx, `${group} ${n}`) })])
    const publish = (n: number) =>
      old.hf.transaction((tx) => topicOf(old).publish(tx, 'placed', { id: 'a', n }))
    await workerOf(old, 'late').drain()
    await publish(1)
    await workerOf(old, 'early').drain()
    await publish(2)
    for (const group of ['early', 'late']) {
      await workerOf(next, group).start()
      await until(async () => (await old.effects()).includes(`${group} 2`))
    }
    expect(await old.effects()).toEqual(['early 1', 'early 2', 'late 1', 'late 2'])
  })
}
