import type { Broker } from 'holdfast/legacy'
import { queueTables, storeQueue } from 'holdfast/legacy'
import type { DatabaseAddress } from './database.ts'
import type { ServiceName } from './domain.ts'
import { prepareTables } from './prepare.ts'
import { openStore } from './store.ts'

/** The message queue between the services. The naive and Holdfast versions use the same implementation. */
export interface Queue {
  readonly broker: Broker
  /** Counts the messages that the service has not acknowledged. */
  unread(service: ServiceName): Promise<number>
  close(): Promise<void>
}

export async function openQueue(address: DatabaseAddress): Promise<Queue> {
  const { store, close } = await openStore(address)
  await prepareTables(store, [queueTables])
  const broker = storeQueue(store, { partitions: PARTITIONS, maxPollIntervalMs: 20, ackIntervalMs: 20 })
  return {
    broker,
    async unread(service) {
      const { groups } = await broker.stats()
      return groups.filter((g) => g.group === service).reduce((sum, g) => sum + g.backlog, 0)
    },
    async close() {
      await broker.close()
      await close()
    },
  }
}

const PARTITIONS = 4
