import { type Broker, databaseBroker } from 'holdfast'
import type { DatabaseAddress } from './database.ts'
import type { ServiceName } from './domain.ts'
import { openHoldfast } from './open-holdfast.ts'

/** The message queue between the services. The naive and Holdfast versions use the same implementation. */
export interface Queue {
  readonly broker: Broker
  /** Counts the messages that the service has not acknowledged. */
  unread(service: ServiceName): Promise<number>
  close(): Promise<void>
}

export async function openQueue(address: DatabaseAddress): Promise<Queue> {
  const hf = await openHoldfast(address)
  const broker = databaseBroker(hf, { partitions: PARTITIONS, maxPollIntervalMs: 20 })
  return {
    broker,
    async unread(service) {
      const { groups } = await broker.stats()
      return groups.filter((g) => g.group === service).reduce((sum, g) => sum + g.backlog, 0)
    },
    async close() {
      await broker.close()
      await hf.close()
    },
  }
}

const PARTITIONS = 4
