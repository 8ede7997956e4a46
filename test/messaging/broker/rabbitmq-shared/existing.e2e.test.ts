/** A worker with `createTopics` meets exchanges and queues that another team has declared. */
import { randomUUID } from 'node:crypto'
import { silentLog } from 'holdfast'
import { type RabbitMqOptions, rabbitmqBroker } from 'holdfast/rabbitmq'
import { Connection } from 'rabbitmq-client'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { describeWith, rabbitmqServer } from '#support/servers'

describeWith(await rabbitmqServer(), 'RabbitMQ', (url) => {
  /** Declares an exchange, and a classic queue that is bound to its routing key `eu`. */
  async function declareOthers(type: string, queueName: string) {
    const other = new Connection(url)
    onTestFinished(() => other.close())
    const exchange = randomUUID()
    const queue = `${exchange}:${queueName}`
    await other.exchangeDeclare({ exchange, type, durable: true })
    await other.queueDeclare({ queue, durable: true })
    await other.queueBind({ queue, exchange, routingKey: 'eu' })
    const waiting = async () => (await other.queueDeclare({ queue, passive: true })).messageCount
    return { exchange, queue, waiting }
  }

  /** Starts a worker that publishes and handles one event of `exchange`, and one of a new topic. */
  async function startBilling(exchange: string, options: RabbitMqOptions = {}) {
    const [handled, logged]: [string[], string[]] = [[], []]
    const broker = () => rabbitmqBroker(() => new Connection(url), { createTopics: true, ...options })
    const warn = (...line: unknown[]) => void logged.push(JSON.stringify(line))
    const fresh = await freshHoldfast('postgres', { broker, log: { ...silentLog, warn } })
    onTestFinished(async () => fresh[Symbol.asyncDispose]())
    const { hf } = fresh
    const topicOf = (name: string, key: string) =>
      hf.topic(name, { events: { placed: v.string() }, key: () => key })
    const topics = Object.entries({ existing: topicOf(exchange, 'eu'), new: topicOf(randomUUID(), 'us') })
    for (const [name, topic] of topics) await topic.publish(hf, 'placed', name)
    const worker = hf.worker(
      topics.map(([, topic]) => topic.consumer('billing', { placed: (_, name) => void handled.push(name) })),
    )
    worker.start().catch(() => {}) // it keeps waiting for a consumer that cannot start
    return { worker, handled: () => handled.toSorted(), logged: () => logged.join('\n') }
  }

  it('refuses a new queue on a direct exchange, and keeps serving other topics and queues', async () => {
    const { exchange, waiting } = await declareOthers('direct', 'shipping')
    const { worker, handled, logged } = await startBilling(exchange)
    await expect.poll(handled).toEqual(['new'])
    await expect.poll(waiting).toBe(1)
    await expect.poll(logged).toMatch(/its type is direct.*queues option/)
    expect(worker.health()).toMatchObject({
      state: 'starting',
      lastError: expect.stringContaining('its type is direct'),
    })
  })

  it('stops only the topic of an existing queue with other arguments, and does not blame the connection', async () => {
    const { exchange } = await declareOthers('topic', 'billing')
    const { handled, logged } = await startBilling(exchange)
    await expect.poll(handled).toEqual(['new'])
    await expect
      .poll(logged)
      .toMatch(/queue .*:billing on .* is unavailable.*inequivalent arg.*queues option/)
    expect(logged()).not.toContain('could not reach')
  })

  it.each([
    ['direct', 'invoices'],
    ['direct', 'billing'],
    ['topic', 'billing'],
  ])('reads the queue of a %s exchange that the queues option names (%s)', async (type, name) => {
    const { exchange, queue } = await declareOthers(type, name)
    const { handled } = await startBilling(exchange, {
      queues: ({ topic }) => (topic === exchange ? [queue] : undefined),
    })
    await expect.poll(handled).toEqual(['existing', 'new'])
  })

  it.each(['topic', 'fanout', 'headers'])('creates a queue on an existing %s exchange', async (type) => {
    const { handled } = await startBilling((await declareOthers(type, 'shipping')).exchange)
    await expect.poll(handled).toEqual(['existing', 'new'])
  })
})
