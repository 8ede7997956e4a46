/** For each broker: its server, Holdfast's adapter, and a hand-written sender that uses the same driver. */
import { jetstream } from '@nats-io/jetstream'
import { connect, headers } from '@nats-io/transport-node'
import * as kafka from '@platformatic/kafka'
import * as apis from '@platformatic/kafka/apis'
import { type KafkaBroker, kafkaBroker } from 'holdfast/kafka'
import { natsBroker } from 'holdfast/nats'
import { rabbitmqBroker } from 'holdfast/rabbitmq'
import { Connection } from 'rabbitmq-client'
import { kafkaIsMissing, ownKafka } from '../../test/support/kafka.ts'
import { type OwnServer, ownNats, ownRabbitmq } from '../../test/support/servers.ts'

export const TOPIC = 'orders'

export interface Row {
  readonly id: string
  readonly key: string
  readonly payload: string
}

/** Both clients publish to the same topic, so the broker stores their events in the same way. */
export interface Clients {
  readonly broker: Omit<KafkaBroker, 'declare' | 'backlog'>
  /** Resolves when the broker has confirmed all rows. Keeps the order of each key. */
  send(rows: readonly Row[]): Promise<unknown>
  close(): Promise<unknown>
}

export interface BrokerSetup {
  /** Returns undefined if the server is not installed. */
  start(): Promise<OwnServer | undefined>
  connect(url: string): Promise<Clients>
}

export const BROKERS: Readonly<Record<string, BrokerSetup>> = {
  kafka: {
    start: async () => (kafkaIsMissing() ? undefined : (await ownKafka())[0]),
    async connect(url) {
      const bootstrapBrokers = [new URL(url).host]
      const broker = kafkaBroker({ Connection: kafka.Connection, ...apis }, { bootstrapBrokers })
      await broker.declare({ topic: TOPIC })
      const producer = new kafka.Producer({
        clientId: 'bench',
        bootstrapBrokers,
        idempotent: true,
        acks: -1,
        serializers: kafka.stringSerializers,
      })
      const toRecord = ({ id, key, payload }: Row) => ({ topic: TOPIC, key, value: payload, headers: { id } })
      return {
        broker,
        send: (rows) => producer.send({ messages: rows.map(toRecord) }),
        close: () => producer.close(),
      }
    },
  },

  rabbitmq: {
    start: ownRabbitmq,
    async connect(url) {
      const broker = rabbitmqBroker(() => new Connection(url))
      await broker.declare({ topic: TOPIC, group: 'bench' })
      const connection = new Connection(url)
      const channel = await connection.acquire()
      await channel.confirmSelect()
      const envelope = { exchange: TOPIC, durable: true, mandatory: true }
      return {
        broker,
        send: inKeyOrder(({ id, key, payload }) =>
          channel.basicPublish({ ...envelope, routingKey: key, messageId: id }, payload),
        ),
        close: () => channel.close().then(() => connection.close()),
      }
    },
  },

  nats: {
    start: ownNats,
    async connect(servers) {
      const connection = await connect({ servers })
      const client = jetstream(connection)
      const broker = natsBroker({ jetstream: client, headers }, { createTopics: true })
      await broker.partitionsOf({ topic: TOPIC, group: 'bench' }) // creates the stream
      const [stream] = await (await client.jetstreamManager()).streams.list().next()
      const subject = String(stream?.config.subjects[0]).replace(/[*>]/g, '0')
      return {
        broker,
        send: inKeyOrder(({ id, payload }) => client.publish(subject, payload, { msgID: id })),
        close: () => connection.close(),
      }
    },
  },
}

/** Sends a row only after the previous row of its key is confirmed, because the broker could lose that one alone. */
function inKeyOrder(sendOne: (row: Row) => Promise<unknown>): Clients['send'] {
  return (rows) => {
    const last = new Map<string, Promise<unknown>>()
    for (const row of rows) last.set(row.key, last.get(row.key)?.then(() => sendOne(row)) ?? sendOne(row))
    return Promise.all(last.values())
  }
}
