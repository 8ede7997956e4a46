import { randomUUID } from 'node:crypto'
import { jetstreamManager } from '@nats-io/jetstream'
import { connect } from '@nats-io/transport-node'
import { expect, it, onTestFinished } from 'vitest'
import { describeWith, natsServer } from '#support/servers'
import { freshShop } from '../../../api/messages/shop.ts'
import { describePositions, openBilling } from './suite.ts'

describeWith(await natsServer(), 'NATS', (servers) => {
  async function manager() {
    const connection = await connect({ servers })
    onTestFinished(() => connection.close())
    return jetstreamManager(connection)
  }

  describePositions(servers, async (stream) => {
    const { consumers } = await manager()
    for (const { name } of await consumers.list(stream).next()) await consumers.delete(stream, name)
  })

  async function stoppedAfterOneEvent() {
    const stream = `sales-${randomUUID()}`
    const billing = await openBilling(servers, (await freshShop('sqlite')).url, stream, 4)
    const worker = await billing.start()
    await billing.publish('a1')
    await billing.has('a1')
    await worker.stop()
    return { billing, stream, streams: (await manager()).streams }
  }

  it('creates a stream that keeps unread events however old they are', async () => {
    const { stream, streams } = await stoppedAfterOneEvent()
    expect((await streams.info(stream)).config.max_age).toBe(0)
  })

  it('logs an error only if the stream has deleted an event that the group had not read', async () => {
    const { billing, stream, streams } = await stoppedAfterOneEvent()
    await streams.purge(stream)
    await (await billing.start()).stop()
    expect(billing.errors).toEqual([])
    await billing.publish('a2')
    await billing.relay()
    await streams.purge(stream)
    await (await billing.start()).stop()
    expect(billing.errors.splice(0)).toContainEqual(expect.stringContaining('has deleted messages'))
    await billing.start()
    await billing.publish('a3')
    await billing.has('a1', 'a3')
    expect(billing.errors).toEqual([])
  })

  it('reads a recreated stream from its beginning', async () => {
    const { billing, stream, streams } = await stoppedAfterOneEvent()
    const { config } = await streams.info(stream)
    await streams.delete(stream)
    await streams.add(config)
    for (const id of ['a2', 'a3']) await billing.publish(id)
    await billing.relay()
    await billing.start()
    await billing.has('a1', 'a2', 'a3')
  })
})
