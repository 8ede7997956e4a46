/** @module-tag slow */
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { describeWith, type OwnServer, ownRabbitmq, rabbitmqctl } from '#support/servers'
import { until } from '#support/wait'
import { freshShop, Order, openShop, record } from '../../api/messages/shop.ts'
import { openBroker } from './open-broker.ts'

const server = await ownRabbitmq()
afterAll(() => server?.kill())

describeWith(server ?? { missing: 'rabbitmq-server is not installed' }, 'RabbitMQ', (url) => {
  it('lets a service that also publishes consume its backlog during a memory alarm', async () => {
    const broker = async () => (await openBroker(url)).broker
    const warnings: string[] = []
    const log = { warn: (message: string) => void warnings.push(message), error() {} }
    const web = await freshShop('postgres', { broker })
    function deploy() {
      const { hf, orders } = openShop(web.url, { broker, log })
      const invoices = hf.topic('invoices', { events: { sent: Order }, key: ({ id }) => id })
      const billing = orders.consumer(
        'billing',
        {
          async placed(tx, order) {
            // The publisher must be blocked while the orders still wait.
            await until(() => warnings.includes('RabbitMQ has blocked publishing'))
            await record(tx, 'order')
            await invoices.publish(tx, 'sent', order)
          },
        },
        { prefetch: 8, concurrencyPerWorker: 4 },
      )
      const mails = invoices.consumer('mails', { sent: (tx) => record(tx, 'invoice') })
      return { hf, invoices, started: hf.worker([billing, mails]).start() }
    }
    const count = async (what: string) => (await web.effects()).filter((one) => one === what).length
    const first = deploy()
    await first.started
    await first.hf.close()
    await web.hf.transaction(async (tx) => {
      for (let n = 0; n < 200; n++) await web.orders.publish(tx, 'placed', { id: `k${n}`, n })
    })
    await web.hf.worker([]).drain()

    const setWatermark = (share: string) =>
      rabbitmqctl(server as OwnServer, 'set_vm_memory_high_watermark', share)
    setWatermark('0.0001')
    onTestFinished(() => setWatermark('0.6'))
    const second = deploy()
    await second.invoices.publish(second.hf, 'sent', { id: 'first', n: 0 })
    await expect.poll(() => count('order'), { timeout: 60_000 }).toBe(200)
    setWatermark('0.6')
    await expect.poll(() => count('invoice')).toBe(201)
  })
})
