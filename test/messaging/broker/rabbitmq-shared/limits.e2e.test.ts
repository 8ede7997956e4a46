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
    const ids = Array.from({ length: 60 }, (_, n) => `a${n}`)
    const publisher = other.createPublisher({ confirm: true })
    for (const data of ids)
      await publisher.send({ routingKey: queue, messageId: data }, { type: 'placed', data })
    await publisher.close()

    const { hf, topic, effects, worker } = await openService(queue, { queues: () => [queue] })
    // Each worker handles one event, and returns the others to the queue. Once the first prefetch is in the database,
    // a worker can stop before the server has delivered the second.
    for (let run = 0; run < 40; run++) {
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

  it.each([
    ['that has been taken over 127 times', '', 'notify', 127],
    ['with the longest names', 'x'.repeat(64), 'ü'.repeat(80), 0],
  ])('moves a consumer %s from store to store', async (_, suffix, group, takeovers) => {
    const name = randomUUID() + suffix
    const other = new Connection(url)
    onTestFinished(() => other.close())
    if (takeovers > 0) {
      const mark = { 'x-queue-type': 'quorum', 'x-max-length-bytes': takeovers * 2 ** 24 + 0xabcdef } as const
      await other.queueDeclare({ queue: `${name}:${group}:owner`, durable: true, arguments: mark })
    }
    async function open() {
      const service = await openService(name)
      const worker = () => service.hf.worker([service.topic.consumer(group, { placed: record })])
      const admin = createAdmin(service.hf)
      const isRejected = () =>
        until(async () => (await admin.overview()).warnings.some(({ kind }) => kind === 'group-taken'))
      return { ...service, worker, admin, isRejected }
    }
    const [mail, text] = [await open(), await open()]
    if (takeovers === 0) await text.worker().drain()
    for (const [turn, { hf, topic, effects, worker, admin, isRejected }] of [mail, text, mail].entries()) {
      const running = worker()
      const started = running.start()
      await isRejected()
      await admin.run({ action: 'consumers.take-over', filter: { name: group } }, { actor: 'ann' })
      await started
      await topic.publish(hf, 'placed', `a${turn}`)
      await expect.poll(effects).toContain(`a${turn}`)
      await running.stop()
    }
    expect([await mail.effects(), await text.effects()]).toEqual([['a0', 'a2'], ['a1']])
  })
})
