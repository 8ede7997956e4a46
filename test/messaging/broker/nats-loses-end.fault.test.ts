/**
 * A stream loses its latest messages, as after a power failure, while its consumers keep their positions.
 * @module-tag slow
 */
import { cpSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { jetstream } from '@nats-io/jetstream'
import { connect as connectDriver, headers } from '@nats-io/transport-node'
import { natsBroker } from 'holdfast/nats'
import { expect, it, onTestFinished } from 'vitest'
import { describeWith, type OwnServer, ownNats } from '#support/servers'
import { until } from '#support/wait'
import { testMessage } from '../../../src/api/testing/index.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { systemClock } from '../../../src/core/time/clock.ts'
import { openBroker } from './open-broker.ts'
import { publishAll } from './publish-all.ts'

const own = await ownNats()

describeWith(own ?? { missing: 'it is not installed' }, 'a truncated NATS stream', (url) => {
  const server = own as OwnServer
  const connect = async () => {
    const { broker, close } = await openBroker(url, { partitions: 1, log: silentLog })
    onTestFinished(() => broker.close().then(close))
    return broker
  }

  /** Opens a broker that does not notice the outage, as if it were connected to another node of a cluster. */
  const connectUnaware = async () => {
    const driver = await connectDriver({ servers: url, maxReconnectAttempts: -1, reconnectTimeWait: 100 })
    const client = Object.assign(jetstream(driver), { getConnection: undefined })
    let skippedMs = 0
    const clock = { ...systemClock, monotonic: () => systemClock.monotonic() + skippedMs }
    const broker = natsBroker(
      { jetstream: client, headers },
      { createTopics: true, partitions: 1, clock, log: silentLog },
    )
    onTestFinished(() => broker.close().then(() => driver.close()))
    const pause = async () => {
      await until(() => driver.rtt().then(() => true))
      skippedMs += 1_000
    }
    return { broker, pause }
  }

  it.each(['running', 'new', 'distant'])(
    'after NATS has lost its latest messages, delivers all new messages from a %s publisher',
    async (topic) => {
      const unaware = topic === 'distant' ? await connectUnaware() : undefined
      let broker = unaware?.broker ?? (await connect())
      const publish = async (prefix: string, count: number): Promise<string[]> => {
        const ids = Array.from({ length: count }, (_, i) => `${prefix}${i}`)
        await publishAll(
          broker,
          ids.map((id) => testMessage({ id, topic, key: 'k' })),
        )
        return ids
      }
      const seen: string[] = []
      const subscribe = () =>
        broker.subscribe({ topic, group: 'g', partition: 0, prefetch: 100, from: 'latest' }, (delivery) => {
          seen.push(delivery.message.id)
          delivery.ack()
        })
      await publish('old', 5)
      const first = await subscribe()
      await publish('kept', 10)
      const streams = join(server.folder, 'jetstream', '$G', 'streams')
      const stream = join(streams, readdirSync(streams).find((name) => name.endsWith(topic)) as string)
      const [messages, copy] = [join(stream, 'msgs'), join(server.folder, topic)]
      cpSync(messages, copy, { recursive: true })
      await publish('lost', 30)
      await until(() => seen.length === 40)
      await first.close()
      await until(() => storedPosition(stream) === 45)
      await server.kill()
      rmSync(messages, { recursive: true })
      renameSync(copy, messages)
      await server.start()

      await unaware?.pause()
      if (topic === 'new') broker = await connect()
      const fresh = await publish('fresh', 50)
      await subscribe()
      await until(() => seen.includes('fresh49'))
      expect(seen.filter((id) => id.startsWith('fresh'))).toEqual(fresh)
      expect(seen.filter((id) => id.startsWith('old'))).toEqual([])
    },
  )
})

/**
 * Reads the consumer's position from disk, where the server writes it with a delay. The file's fourth byte is
 * the acknowledged sequence number, provided that the number is below 128.
 */
function storedPosition(stream: string): number | undefined {
  const [consumer = ''] = readdirSync(join(stream, 'obs'))
  return readFileSync(join(stream, 'obs', consumer, 'o.dat'))[3]
}
