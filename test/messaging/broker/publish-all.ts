import { until } from '#support/wait'
import type { Broker, Message } from '../../../src/messaging/broker/broker.ts'

/** Publishes the messages and retries, like a relay, until all are stored. */
export async function publishAll(broker: Broker, messages: readonly Message[]): Promise<void> {
  let left = messages
  await until(async () => {
    const results = await broker.publish(left, { signal: new AbortController().signal })
    left = left.filter((_, i) => results[i]?.kind !== 'stored')
    return left.length === 0
  })
}
