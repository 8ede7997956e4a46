/** Clients that know nothing of Holdfast: kafkajs, amqplib, and the NATS client with its plain API. */
import { once } from 'node:events'
import { createConnection } from 'node:net'
import { jetstream, jetstreamManager } from '@nats-io/jetstream'
import { connect as connectNats } from '@nats-io/transport-node'
import { connect as connectAmqp } from 'amqplib'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { until } from '#support/wait'
import type { ForeignClient, ReceivedRecord } from '../../contracts/broker/fixture.ts'
import { range } from '../../contracts/broker/messages.ts'
import { foreignQueues } from './open-broker.ts'

export function openForeignClient(url: string): Promise<ForeignClient> {
  return (url.startsWith('kafka:') ? kafka : url.startsWith('amqp:') ? rabbitmq : nats)(url)
}

const asText = (headers: object = {}) =>
  Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, String(value)]))

async function kafka(url: string): Promise<ForeignClient> {
  const client = new Kafka({
    brokers: [new URL(url).host],
    logLevel: logLevel.NOTHING,
    retry: { retries: 10 },
  })
  const admin = client.admin()
  await admin.connect()
  const untilLed = (topic: string, count: number) =>
    until(async () => (await admin.fetchTopicOffsets(topic)).length === count)
  return {
    hasKeys: true,
    async create(topic, numPartitions) {
      await admin.createTopics({ topics: [{ topic, numPartitions }], waitForLeaders: false })
      await untilLed(topic, numPartitions)
    },
    async grow(topic, count) {
      await admin.createPartitions({ topicPartitions: [{ topic, count }] })
      await untilLed(topic, count)
    },
    async send(topic, records) {
      const producer = client.producer({ createPartitioner: Partitioners.DefaultPartitioner })
      await producer.connect()
      await producer.send({ topic, messages: [...records] }).finally(() => producer.disconnect())
    },
    async receive(topic, isComplete) {
      const received: ReceivedRecord[] = []
      const consumer = client.consumer({ groupId: `other-${topic}`, maxWaitTimeInMs: 100 })
      await consumer.subscribe({ topic, fromBeginning: true })
      await consumer.run({
        eachMessage: async ({ message: { key, value, headers }, partition }) =>
          void received.push({
            address: `${partition}/${key}`,
            value: String(value),
            headers: asText(headers),
          }),
      })
      await until(() => isComplete(received)).finally(() => consumer.disconnect())
      return received
    },
    close: () => admin.disconnect(),
  }
}

/** A partition is a classic queue. The first one receives all messages that do not name a partition. */
async function rabbitmq(url: string): Promise<ForeignClient> {
  const connection = await connectAmqp(url)
  connection.on('error', () => {})
  const channel = await connection.createConfirmChannel()
  const grow = async (topic: string, count: number) => {
    const queues = range(count).map((partition) => `${topic}-${partition}`)
    for (const queue of queues) await channel.assertQueue(queue)
    foreignQueues.set(topic, queues)
  }
  return {
    hasKeys: false,
    async create(topic, count) {
      await grow(topic, count)
      // The alternate exchange routes the messages that arrive before the binding exists.
      const alternateExchange = `${topic}-unbound`
      await channel.assertExchange(alternateExchange, 'fanout')
      await channel.bindQueue(`${topic}-0`, alternateExchange, '')
      await channel.assertExchange(topic, 'topic', { alternateExchange })
      await channel.bindQueue(`${topic}-0`, topic, '#')
    },
    grow,
    async send(topic, records) {
      for (const { partition = 0, value, headers, id } of records) {
        const properties = { contentType: 'application/json', headers, ...(id && { messageId: id }) }
        channel.sendToQueue(`${topic}-${partition}`, Buffer.from(value ?? ''), properties)
      }
      await channel.waitForConfirms()
    },
    async receive(topic, isComplete) {
      const received: ReceivedRecord[] = []
      await channel.consume(
        `${topic}-0`,
        (m) =>
          m &&
          received.push({
            address: m.fields.routingKey,
            value: String(m.content),
            headers: asText(m.properties.headers),
          }),
        { noAck: true },
      )
      await until(() => isComplete(received))
      return received
    },
    close: () => connection.close(),
  }
}

/** A stream with one partition has a wildcard subject. */
async function nats(url: string): Promise<ForeignClient> {
  const connection = await connectNats({ servers: url })
  const { streams } = await jetstreamManager(connection)
  const subjectsOf = (topic: string, count: number) =>
    count === 1 ? [`shop.${topic}.>`] : range(count).map((partition) => `shop.${topic}.${partition}`)
  return {
    hasKeys: false,
    create: async (name, count) => void (await streams.add({ name, subjects: subjectsOf(name, count) })),
    grow: async (name, count) => void (await streams.update(name, { subjects: subjectsOf(name, count) })),
    // Writes the NATS protocol directly, because the JavaScript client cannot send a binary header.
    async send(topic, records) {
      const before = (await streams.info(topic)).state.last_seq
      const { hostname, port } = new URL(url)
      const socket = createConnection(Number(port), hostname).resume()
      await once(socket, 'data')
      const join = (parts: (string | Buffer)[]) => Buffer.concat(parts.map((part) => Buffer.from(part)))
      socket.write('CONNECT {"headers":true,"verbose":false}\r\n')
      for (const { partition = 0, value, headers } of records) {
        const lines = Object.entries(headers ?? {}).flatMap(([name, bytes]) => [name, ': ', bytes, '\r\n'])
        const head = join(headers ? ['NATS/1.0\r\n', ...lines, '\r\n'] : [])
        const all = join([head, value ?? ''])
        const subject = `shop.${topic}.${partition}`
        const command = headers ? `HPUB ${subject} ${head.length}` : `PUB ${subject}`
        socket.write(join([`${command} ${all.length}\r\n`, all, '\r\n']))
      }
      await until(async () => (await streams.info(topic)).state.last_seq === before + records.length)
      socket.destroy()
    },
    async receive(topic, isComplete) {
      const received: ReceivedRecord[] = []
      const messages = await (await jetstream(connection).consumers.get(topic)).consume({
        callback: (m) =>
          void received.push({
            address: m.subject,
            value: m.string(),
            headers: asText(Object.fromEntries(m.headers ?? [])),
          }),
      })
      await until(() => isComplete(received)).finally(() => messages.close())
      return received
    },
    close: () => connection.close(),
  }
}
