import type { Broker } from 'holdfast'
import { faultyBroker } from 'holdfast/testing'
import type { FaultRates, FaultReport } from './faults.ts'
import { chance } from './random.ts'

/**
 * Wraps a broker so that it duplicates, delays and reorders messages.
 *
 * Delivery faults depend on the seed and on the message's content, not on timing. An order therefore has the
 * same faults in both runs, and after a restart.
 */
export function faultyTransport(
  broker: Broker,
  rates: FaultRates,
  seed: number,
  report: (fault: FaultReport) => void,
): Broker {
  let subject = ''
  let draws = 0
  let publishes = 0
  const about = (message: { topic: string; key: string | null; payload: string }, where: string): void => {
    // Use only the idempotency key before the dot, because the rest of the order id is random.
    subject = `${where}/${message.topic}/${message.key?.split('.')[0]}/${/"(?:kind|type)":"([^"]*)"/.exec(message.payload)?.[1]}`
    draws = 0
  }
  const marking: Broker = {
    name: broker.name,
    ...(broker.identify && { identify: broker.identify.bind(broker) }),
    partitionsOf: (group) => broker.partitionsOf(group),
    async publish(batch, options) {
      const results = await broker.publish(batch, options)
      // Include a counter in the input that selects the faults. Otherwise every retry of a failed publish
      // would get the same fault.
      if (batch[0] !== undefined) about(batch[0], `publish ${publishes++}`)
      return results
    },
    subscribe: (subscription, deliver) =>
      broker.subscribe(subscription, (delivery) => {
        about(delivery.message, subscription.group)
        deliver(delivery)
      }),
    close: () => broker.close(),
    [Symbol.asyncDispose]: () => broker.close(),
  }
  return faultyBroker(marking, {
    duplicate: rates.duplicate,
    delay: rates.delay,
    maxDelayMs: rates.maxDelayMs,
    reorder: rates.reorder,
    loseResponse: rates.loseBrokerAnswer,
    random: () => chance(seed, subject, draws++),
    onFault: ({ kind, message }) => {
      if (kind !== 'lose') report({ kind, detail: `${message.topic} ${message.key?.split('.')[0]}` })
    },
  })
}
