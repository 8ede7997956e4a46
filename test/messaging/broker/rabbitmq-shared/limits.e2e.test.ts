/** Tests what RabbitMQ does by its own rules: its limit of deliveries, the size of a frame, and queues that anybody may read. */
import { randomUUID } from 'node:crypto'
import { createAdmin } from 'holdfast/admin'
import { type RabbitMqOptions, rabbitmqBroker } from 'holdfast/rabbitmq'
import { Connection } from 'rabbitmq-client'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { describeWith, rabbitmqServer } from '#support/servers'
import { until } from '#support/wait'
import { freshShop, record } from '../../../api/messages/shop.ts'

describeWith(await rabbitmqServer(), 'RabbitMQ', (url) => {
  async function openService(
    name: string,
    options: RabbitMqOptions = { createTopics: true },
    frameMax = 8_192,
  ) {
    const broker = () => rabbitmqBroker(() => new Connection({ url, frameMax }), options)
    const shop = await freshShop('sqlite', { broker })
    const topic = shop.hf.topic(name, { events: { placed: v.string() }, key: (id) => id.slice(0, 1) })
    return { ...shop, topic, worker: () => shop.hf.worker([topic.consumer('notify', { placed: record })]) }
  }

  it('loses no prefetched event to the delivery limit of a queue, and keeps the order of each key', async () => {
    const [other, queue] = [new Connection(url), randomUUID()]
    onTestFinished(() => other.close())
    const settings = {
      'x-queue-type': 'quorum',
      'x-single-active-consumer': true,
      'x-delivery-limit': 20,
    } as const
    await other.queueDeclare({ queue, durable: true, arguments: settings })
    const ids = Array.from({ length: 30 }, (_, n) => `a${n}`)
    const publisher = other.createPublisher({ confirm: true })
    for (const data of ids)
      await publisher.send({ routingKey: queue, messageId: data }, { type: 'placed', data })
    await publisher.close()

    const { hf, topic, effects, worker } = await openService(queue, { queues: () => [queue] })
    // Each worker handles one event, and returns the others to the queue.
    for (let run = 0; run < 23; run++) {
      let stopped: Promise<void> | undefined
      const placed = (...given: Parameters<typeof record>) => {
        stopped ??= short.stop()
        return record(...given)
      }
      const short = hf.worker([topic.consumer('notify', { placed })])
      short.start().catch(() => {}) // the handler may stop it first
      await until(() => stopped !== undefined)
      await stopped
    }
    await worker().start()
    await expect.poll(effects).toEqual(ids)
  })

  it.each([
    ['7 kB of headers', 8_192, { baggage: 'x'.repeat(7_000) }, undefined],
    ['larger headers with a larger frame', 16_384, { baggage: 'x'.repeat(8_190) }, undefined],
    ['headers that exceed a frame', 8_192, { baggage: 'x'.repeat(8_190) }, 'frameMax'],
    ['the header CC', 8_192, { CC: 'sales' }, 'CC'],
  ])('does not let an event with %s block its key', async (_, frameMax, headers, problem) => {
    const { hf, topic, effects, worker } = await openService(randomUUID(), undefined, frameMax)
    await worker().start()
    await topic.publish(hf, 'placed', 'a1', { headers })
    await topic.publish(hf, 'placed', 'a2')
    await expect.poll(effects).toEqual(problem === undefined ? ['a1', 'a2'] : ['a2'])
    expect(await hf.transaction((tx) => tx.query('select error from holdfast_dead_letter'))).toEqual(
      problem === undefined ? [] : [{ error: expect.stringContaining(problem) }],
    )
  })

  it('stores or finally rejects each message whose headers are about as large as a frame', async () => {
    await using broker = rabbitmqBroker(() => new Connection(url))
    const topic = randomUUID()
    await broker.declare({ topic, group: 'notify' })
    const batch = Array.from({ length: 300 }, (_, n) => {
      const headers = { baggage: 'x'.repeat(7_900 + n), amqp_type: 'ü' }
      return { id: `${1_000 + n}`, topic, key: null, payload: '{}', headers, publishedAtMs: 0 }
    })
    const results = await broker.publish(batch, new AbortController())
    expect([...new Set(results.map(({ kind }) => kind))]).toEqual(['stored', 'rejected'])
  })

  it("rejects a second service that would read the first one's queue, until it takes the consumer over", async () => {
    const name = randomUUID()
    const [mail, text] = [await openService(name), await openService(name)]
    const isRejected = (worker: ReturnType<typeof mail.worker>) =>
      until(() => worker.health().parts[`consumer:${name}/notify`]?.lastError?.includes('another store'))
    const before = mail.worker()
    await before.start()
    await before.stop()
    const second = text.worker()
    const started = second.start()
    await mail.topic.publish(mail.hf, 'placed', 'a1')
    await mail.hf.worker([]).drain()
    await isRejected(second)
    const first = mail.worker()
    await first.start()
    await expect.poll(mail.effects).toEqual(['a1'])

    await createAdmin(text.hf).run(
      { action: 'consumers.take-over', filter: { name: 'notify' } },
      { actor: 'ann' },
    )
    await Promise.all([started, isRejected(first)])
    await mail.topic.publish(mail.hf, 'placed', 'a2')
    await expect.poll(text.effects).toEqual(['a2'])
  })
})
