/** Tests behavior that is specific to RabbitMQ. */
import { randomUUID } from 'node:crypto'
import { connect } from 'amqplib'
import { Connection } from 'rabbitmq-client'
import { afterEach, expect, it } from 'vitest'
import { describeWith, rabbitmqServer } from '#support/servers'
import { until } from '#support/wait'
import type { Message } from '../../../src/messaging/broker/broker.ts'
import { type RabbitMqBroker, rabbitmqBroker } from '../../../src/messaging/broker/rabbitmq/index.ts'
import { openBroker } from './open-broker.ts'

describeWith(await rabbitmqServer(), 'RabbitMQ', (url) => {
  const cleanups: (() => Promise<unknown>)[] = []
  afterEach(async () => {
    for (const end of cleanups.splice(0)) await end()
  })
  async function open(): Promise<RabbitMqBroker> {
    const { broker, close } = await openBroker(url)
    cleanups.push(() => broker.close(), close)
    return broker as RabbitMqBroker
  }
  const publish = (broker: RabbitMqBroker, batch: Message[]) =>
    broker.publish(batch, { signal: new AbortController().signal })

  it('rejects a message that no queue would receive, until a group is declared', async () => {
    const broker = await open()
    const topic = randomUUID()
    expect(await publish(broker, [message(topic), message(topic)])).toMatchObject([
      { kind: 'rejected', error: { code: 'MESSAGE_REJECTED' } },
      { kind: 'unknown', error: { code: 'MESSAGE_NOT_SENT' } },
    ])
    await broker.declare({ topic, group: 'g' })
    expect(await publish(broker, [message(topic)])).toEqual([{ kind: 'stored' }])
    await broker.removeGroup({ topic, group: 'g' })
    expect(await publish(broker, [message(topic)])).toMatchObject([{ kind: 'rejected' }])
  })

  it('reports a full queue and a forbidden exchange as unavailable, and stores the other messages', async () => {
    const [broker, other] = [await open(), await connect(url)]
    cleanups.push(() => other.close())
    const [full, topic, channel] = [randomUUID(), randomUUID(), await other.createChannel()]
    await channel.assertExchange(full, 'fanout')
    await channel.assertQueue(full, { arguments: { 'x-max-length': 0, 'x-overflow': 'reject-publish' } })
    await channel.bindQueue(full, full, '')
    await channel.assertExchange(`${full}-internal`, 'fanout', { internal: true })
    await broker.declare({ topic, group: 'g' })
    const batch = [message(`${full}-internal`, 'c'), message(full, 'a'), message(topic, 'b')]
    expect(await publish(broker, batch)).toMatchObject([
      { kind: 'unavailable', error: { code: 'DESTINATION_UNAVAILABLE' } },
      { kind: 'unavailable', error: { code: 'DESTINATION_UNAVAILABLE' } },
      { kind: 'stored' },
    ])
  })

  it('rejects a payload above maxPayloadBytes and stores the other messages', async () => {
    const broker = await open()
    const topic = randomUUID()
    await broker.declare({ topic, group: 'g' })
    const large = { ...message(topic, 'a'), payload: JSON.stringify('x'.repeat(17 * 1024 * 1024)) }
    expect(await publish(broker, [large, message(topic, 'b')])).toMatchObject([
      { kind: 'rejected' },
      { kind: 'stored' },
    ])
  })

  it('rejects using the same connection for publishing and consuming', () => {
    const connection = new Connection(url)
    cleanups.push(() => connection.close())
    for (const given of [connection, () => connection])
      expect(() => rabbitmqBroker(given as never)).toThrow('returns a new Connection')
  })

  it('delivers to a second subscriber of a partition only after the first has closed', async () => {
    const [one, two] = [await open(), await open()]
    const topic = randomUUID()
    const received: string[] = []
    const at = { topic, group: 'g', prefetch: 10 }
    const partition = 0
    const first = await one.subscribe({ ...at, partition }, (d) => {
      received.push(`first ${d.message.payload}`)
      if (d.message.payload === '1') d.ack()
    })
    await two.subscribe({ ...at, partition }, (d) => {
      received.push(`second ${d.message.payload}`)
      d.ack()
    })
    await publish(
      one,
      ['1', '2', '3'].map((payload) => ({ ...message(topic), payload })),
    )
    await until(() => received.length === 3)
    await first.close()
    await until(() => received.length === 5)
    expect(received).toEqual(['first 1', 'first 2', 'first 3', 'second 2', 'second 3'])
  })
})

function message(topic: string, key = 'k'): Message {
  return { id: randomUUID(), topic, key, payload: '{}', headers: {}, publishedAtMs: 1 }
}
