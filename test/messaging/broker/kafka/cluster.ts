import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, describe, onTestFinished } from 'vitest'
import { type KafkaServerOptions, kafkaIsMissing, ownKafka } from '#support/kafka'
import { isStopped } from '#support/process-killer'
import type { OwnServer } from '#support/servers'
import { until } from '#support/wait'
import {
  type KafkaBroker,
  type KafkaOptions,
  kafkaBroker,
} from '../../../../src/messaging/broker/kafka/index.ts'
import * as driver from './driver.ts'

/**
 * Describes a suite with its own cluster. Without Java the suite is skipped, with the reason in its title.
 */
export async function describeKafka(
  title: string,
  options: KafkaServerOptions,
  suite: (...nodes: [OwnServer, ...OwnServer[]]) => void,
): Promise<void> {
  const missing = kafkaIsMissing()
  if (missing !== undefined) {
    describe.skip(`${title} (skipped: ${missing})`, () => suite({ url: '' } as OwnServer))
    return
  }
  const nodes = await ownKafka(options)
  afterAll(() => Promise.all(nodes.map((node) => node.kill())))
  describe(title, () => suite(...nodes))
}

export const hostOf = (url: string): string => new URL(url).host

/** Opens a broker with one partition for the running test. */
export function open(url: string, options: Partial<KafkaOptions> = {}): KafkaBroker {
  const broker = kafkaBroker(driver, {
    bootstrapBrokers: [hostOf(url)],
    createTopics: true,
    partitions: 1,
    ...options,
  })
  onTestFinished(() => broker.close())
  return broker
}

/** Sends requests as an operator's tool would. */
export async function asOperator<T>(
  url: string,
  act: (connection: driver.Connection) => Promise<T>,
): Promise<T> {
  const connection = new driver.Connection('operator')
  connection.on('error', () => {})
  const { hostname, port } = new URL(url)
  await connection.connect(hostname, Number(port))
  try {
    return await act(connection)
  } finally {
    await connection.close()
  }
}

export async function createTopic(
  url: string,
  topic: string,
  settings: Record<string, string>,
): Promise<void> {
  const configs = Object.entries(settings).map(([name, value]) => ({ name, value }))
  const topics = [{ name: topic, numPartitions: 1, replicationFactor: 1, assignments: [], configs }]
  await asOperator(url, (c) => driver.createTopicsV7.api.async(c, topics, 30_000, false))
  const partitions = [{ partitionIndex: 0, currentLeaderEpoch: -1, timestamp: -1n }]
  await until(() =>
    asOperator(url, (c) => driver.listOffsetsV7.api.async(c, -1, 0, [{ name: topic, partitions }])),
  )
}

/** Sets the offset of group `g`, as `kafka-consumer-groups.sh --reset-offsets` does. */
export async function setOffset(url: string, topic: string, committedOffset: bigint): Promise<void> {
  const partitions = [{ partitionIndex: 0, committedOffset, committedLeaderEpoch: -1, committedMetadata: '' }]
  const topics = [{ name: topic, partitions }]
  await asOperator(url, (c) => driver.offsetCommitV8.api.async(c, 'g', -1, '', null, topics))
}

/** Runs `act` while the node is frozen by SIGSTOP. A frozen node accepts connections but never replies. */
export async function whileFrozen(node: OwnServer, act: () => Promise<unknown>): Promise<void> {
  const pid = Number(readFileSync(join(node.folder, 'group'), 'utf8'))
  process.kill(pid, 'SIGSTOP')
  try {
    await until(() => isStopped(pid)) // the other threads keep replying until one has taken the signal
    await act()
  } finally {
    process.kill(pid, 'SIGCONT')
  }
}
