/**
 * Follows the guides to brokers, hosts and operations. The guide to Kafka runs with Kafka's other tests.
 * @module-tag slow
 */
import { spawnSync } from 'node:child_process'
import { expect, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { freePorts } from '#support/ports'
import { ownNats, ownRabbitmq } from '#support/servers'
import { followGuide } from './follow-guide.ts'

it.each([
  { page: 'production/metrics-and-traces', packages: ['zod'] },
  { page: 'your-stack/serverless', packages: ['pg'] },
  { page: 'production/studio', packages: [] },
])('$page prints the output that it shows', followGuide)

it('nestjs prints the output that it shows, and its upgrade check runs no pending saga', async () => {
  const [port] = await freePorts(1)
  await followGuide({
    page: 'your-stack/nestjs',
    packages: ['@nestjs/common', '@nestjs/core', '@nestjs/platform-express', 'typeorm', 'pg', 'zod', 'tsx'],
    env: { PORT: `${port}` },
    async afterwards(folder) {
      await using production = await freshHoldfast('postgres')
      const { hf, url, query } = production
      const released = hf.saga('booking', (s) => s.step('hold', () => {}).then(() => s.receive('paid')))
      const start = (count: number) => released.startMany(hf, Array(count).fill({ input: undefined }))
      await start(300)
      await hf.worker([released]).drain()
      await start(20)
      const stored = () => query('select * from holdfast.holdfast_work order by id')
      const before = await stored()
      const { status, stdout } = spawnSync(process.execPath, ['--import', 'tsx', 'check-upgrade.ts'], {
        cwd: folder.path,
        env: { ...process.env, DATABASE_URL: url },
        encoding: 'utf8',
      })
      expect([status, stdout]).toEqual([1, expect.stringMatching(/^found [1-9]/)])
      expect(await stored()).toEqual(before)
    },
  })
})

it('run-in-production prints the output that it shows', async () => {
  const [port] = await freePorts(1)
  await followGuide({
    page: 'production/run-in-production',
    packages: [],
    env: { HOST: '127.0.0.1', PORT: `${port}` },
  })
})

// These guides use the topic `orders` without a prefix, so they do not share a server with other tests.
it.for([
  { tab: 'NATS', start: ownNats, drivers: ['@nats-io/transport-node', '@nats-io/jetstream'] },
  { tab: 'RabbitMQ', start: ownRabbitmq, drivers: ['rabbitmq-client'] },
])('brokers prints the output that it shows for $tab', async ({ tab, start, drivers }, { skip }) => {
  const server = await start()
  if (server === undefined) return skip(`${tab} is not installed`)
  onTestFinished(() => server.kill())
  await followGuide({
    page: 'services/brokers',
    tab,
    packages: ['zod', ...drivers],
    env: { [`${tab.toUpperCase()}_URL`]: server.url },
  })
})
