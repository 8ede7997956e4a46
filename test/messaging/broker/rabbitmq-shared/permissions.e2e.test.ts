/** @module-tag slow */
import { rabbitmqBroker } from 'holdfast/rabbitmq'
import { Connection } from 'rabbitmq-client'
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { describeWith, type OwnServer, ownRabbitmq, rabbitmqctl } from '#support/servers'

const server = await ownRabbitmq()
afterAll(() => server?.kill())

describeWith(server ?? { missing: 'rabbitmq-server is not installed' }, 'RabbitMQ', (url) => {
  it("creates a queue on another team's exchange without the permission to configure that exchange", async () => {
    const other = new Connection(url)
    onTestFinished(() => other.close())
    await other.exchangeDeclare({ exchange: 'orders', type: 'fanout', durable: true })
    rabbitmqctl(server as OwnServer, 'set_permissions', 'guest', '^orders:billing$', '.*', '.*')

    await using broker = rabbitmqBroker(() => new Connection(url))
    await broker.declare({ topic: 'orders', group: 'billing' })
    const message = { id: '1', topic: 'orders', key: 'eu', headers: {}, payload: '1', publishedAtMs: 0 }
    expect(await broker.publish([message], new AbortController())).toEqual([{ kind: 'stored' }])
    for (const topic of ['orders', 'missing'])
      await expect(broker.declare({ topic, group: 'forbidden' })).rejects.toMatchObject({
        code: 'DESTINATION_UNAVAILABLE',
        message: expect.stringContaining('ACCESS_REFUSED'),
      })
  })
})
