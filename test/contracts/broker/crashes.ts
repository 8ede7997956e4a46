import { expect, it } from 'vitest'
import type { PublishResult } from '../../../src/messaging/broker/broker.ts'
import type { BrokerFixture, BrokerServer } from './fixture.ts'
import { byKey, firstsByKey, messages, randomTopic } from './messages.ts'
import { publishAll, publishUntilStored } from './publish.ts'
import { partitionOfKey, readAll, readPartition } from './read.ts'

/** Tests that messages survive a crash of the subscriber or the server. */
export function describeCrashes(fixture: BrokerFixture, restarts: number): void {
  it('redelivers the unsettled messages of a killed process within seconds and in order', async () => {
    const { crashSubscriber } = fixture.setup
    const broker = await fixture.open()
    const topic = randomTopic()
    const batch = messages(topic, 30, 1)
    const partition = await partitionOfKey(broker, topic, 'key-0')
    await (await readPartition(broker, topic, 'g', partition)).close()
    await publishAll(broker, batch)
    const { held } = await crashSubscriber({ topic, group: 'g', partition, count: 10 })
    expect(held.slice(0, 10)).toEqual(batch.slice(0, 10).map((m) => m.id))
    const startMs = performance.now()
    const reader = await readPartition(broker, topic, 'g', partition)
    await reader.until(30)
    expect(performance.now() - startMs < 8_000).toEqual(true)
    expect(reader.messages.map((m) => m.id)).toEqual(batch.map((m) => m.id))
  })

  if (restarts === 0) return

  it('settles publish within its timeout while the server is down, and recovers afterwards', async () => {
    const server = fixture.setup.server as BrokerServer
    const broker = await fixture.open()
    const topic = randomTopic()
    const reader = await readAll(broker, topic, 'g')
    const batch = messages(topic, 20, 4)
    await publishAll(broker, batch.slice(0, 8))
    await reader.until(8)
    await server.kill()
    const startMs = performance.now()
    const results = await broker
      .publish(batch.slice(8), { signal: new AbortController().signal })
      .catch((e: unknown) => e)
    expect(performance.now() - startMs < 12_000).toEqual(true)
    if (Array.isArray(results)) {
      expect((results as PublishResult[]).some((r) => r.kind === 'stored')).toEqual(false)
    } else {
      expect((results as { code?: string }).code).toEqual('BROKER_UNAVAILABLE')
    }
    await server.start()
    await publishUntilStored(broker, batch.slice(8))
    await reader.untilAll(batch)
    expect(firstsByKey(reader.messages)).toEqual(byKey(batch))
  })

  it('loses nothing and keeps first deliveries in order when the server is killed repeatedly', async () => {
    const server = fixture.setup.server as BrokerServer
    const broker = await fixture.open()
    const topic = randomTopic()
    const reader = await readAll(broker, topic, 'g')
    const batch = messages(topic, 400, 8)
    const publishing = (async () => {
      for (let at = 0; at < batch.length; at += 20) await publishUntilStored(broker, batch.slice(at, at + 20))
    })()
    for (let round = 0; round < restarts; round++) {
      await reader.until(60 + round * 150)
      await server.kill()
      await server.start()
    }
    await publishing
    await reader.untilAll(batch)
    expect(firstsByKey(reader.messages)).toEqual(byKey(batch))
  })
}
