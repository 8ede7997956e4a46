/** @module-tag slow */
import { setTimeout as sleep } from 'node:timers/promises'
import { metadataV12 } from '@platformatic/kafka/apis'
import { expect, it } from 'vitest'
import type { OwnServer } from '#support/servers'
import { until } from '#support/wait'
import type { Message } from '../../../../src/messaging/broker/broker.ts'
import { byKey, firstsByKey, messages } from '../../../contracts/broker/messages.ts'
import { publishUntilStored } from '../../../contracts/broker/publish.ts'
import { readAll } from '../../../contracts/broker/read.ts'
import { asOperator, describeKafka, open, whileFrozen } from './cluster.ts'

await describeKafka('Kafka with three nodes', { nodes: 3 }, (...nodes) => {
  it('loses nothing and keeps the order if the leader is frozen, and then killed ten times in a row', {
    timeout: 900_000,
  }, async () => {
    const warnings: string[] = []
    const note = (text: string) => void warnings.push(text)
    const broker = open(nodes[0].url, {
      partitions: 3,
      replicas: 3,
      log: { debug() {}, info() {}, warn: note, error: note },
    })
    const reader = await readAll(broker, 't', 'g')
    const sent: Message[] = []
    let isOver = false
    const publishing = (async () => {
      while (!isOver) {
        const batch = messages('t', 24, 12)
        await publishUntilStored(broker, batch)
        sent.push(...batch)
        await sleep(100)
      }
    })()
    try {
      await whileFrozen(await until(() => leaderIfInSync(nodes), { intervalMs: 200 }), async () => {
        const before = sent.length
        await until(() => sent.length > before + 24, { what: 'the other nodes to store messages' })
        await reader.untilAll([...sent])
      })
      for (let kill = 0; kill < 10; kill++) {
        const leader = await until(() => leaderIfInSync(nodes), { intervalMs: 200 })
        await leader.kill()
        const before = sent.length
        await until(() => sent.length > before + 24, { what: 'the other nodes to store messages' })
        await leader.start()
      }
    } finally {
      isOver = true
      await publishing
    }
    await reader.untilAll(sent)
    expect(firstsByKey(reader.messages)).toEqual(byKey(sent))
    expect(warnings, 'a clean election does not rewind the group').toEqual([])
  })
})

async function leaderIfInSync(nodes: [OwnServer, ...OwnServer[]]): Promise<OwnServer | undefined> {
  const { topics } = await asOperator(nodes[0].url, (c) => metadataV12.api.async(c, null))
  if (topics.some(({ partitions }) => partitions.some(({ isrNodes }) => isrNodes.length < 3)))
    return undefined
  return nodes[topics.find(({ name }) => name === 't')?.partitions[0]?.leaderId ?? -1]
}
