import { createLocks } from 'holdfast/lock'
import { rabbitmqBroker } from 'holdfast/rabbitmq'
import { redisLocks } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { Connection } from 'rabbitmq-client'
import { expect, it, onTestFinished, vi } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { freePorts } from '#support/ports'
import { describeWith, redisServer } from '#support/servers'

describeWith(await redisServer(), 'locks in Redis', (url) => {
  it('need no database', async () => {
    const client = new Redis(url)
    onTestFinished(() => client.disconnect())
    const open = () => createLocks({ engine: redisLocks(client), fence: false })
    const name = crypto.randomUUID()
    expect(await open().withLock(name, () => open().tryAcquire(name))).toBeUndefined()
  })
})

it('a broker uses the logger that was passed to holdfast()', async () => {
  const url = `amqp://guest:guest@127.0.0.1:${await freePorts(1)}`
  let connection: Connection
  const broker = rabbitmqBroker(() => {
    connection = new Connection(url)
    return connection
  })
  const log = { warn: vi.fn(), error: vi.fn() }
  await using fresh = await freshHoldfast('sqlite', { broker: () => broker, log })
  void fresh.hf.worker([]).start()
  await expect
    .poll(() => {
      connection.emit('connection.blocked', 'low on disk')
      return log.warn.mock.calls.map(([message]) => message)
    })
    .toContain('RabbitMQ has blocked publishing')
})
