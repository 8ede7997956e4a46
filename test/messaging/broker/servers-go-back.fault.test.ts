/**
 * NATS and RabbitMQ are restored from a backup while their clients keep running.
 * @module-tag slow
 */

import { cpSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { startConsumer } from '#support/message-engines'
import { describeWith, type OwnServer, ownNats, ownRabbitmq } from '#support/servers'
import { freshStore } from '#support/stores'
import { until } from '#support/wait'
import { testMessage } from '../../../src/api/testing/index.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { openBroker } from './open-broker.ts'
import { publishAll } from './publish-all.ts'

for (const { name, own, files } of [
  { name: 'NATS', own: await ownNats(), files: 'jetstream' },
  { name: 'RabbitMQ', own: await ownRabbitmq(), files: 'mnesia' },
]) {
  describeWith(own ?? { missing: 'it is not installed' }, `${name} after a restore`, (url) => {
    it('delivers all new messages, even to a group that is missing from the backup', async () => {
      const server = own as OwnServer
      const folder = join(server.folder, files)
      const { broker, close } = await openBroker(url, { partitions: 1, log: silentLog })
      onTestFinished(() => broker.close().then(close).then(server.kill))
      await using opened = await freshStore('sqlite')
      const consume = (group: string, seen: string[]) =>
        startConsumer(opened.store, {
          broker,
          topic: 't',
          group,
          handler: async (_tx, { id }) => seen.push(id),
        })
      const publish = async (prefix: string, count: number): Promise<string[]> => {
        const ids = Array.from({ length: count }, (_, i) => `${prefix}${i}`)
        await publishAll(
          broker,
          ids.map((id) => testMessage({ id, topic: 't', key: 'k' })),
        )
        return ids
      }
      const [early, late]: [string[], string[]] = [[], []]
      await using running = consume('early', early)
      await running.ready
      await publish('first', 10)
      await until(() => early.length === 10)
      await server.kill()
      cpSync(folder, `${folder}.kept`, { recursive: true })
      await server.start()

      await using stopped = consume('late', late)
      await stopped.ready
      await stopped.stop()
      await publish('lost', 30)
      await until(() => early.length === 40)
      await server.kill()
      rmSync(folder, { recursive: true })
      renameSync(`${folder}.kept`, folder)
      await server.start()

      const fresh = await publish('fresh', 50)
      await using _restarted = consume('late', late)
      await publish('last', 1)
      for (const seen of [early, late]) {
        await until(() => seen.includes('last0'))
        expect(seen.filter((id) => id.startsWith('fresh'))).toEqual(fresh)
      }
    })
  })
}
