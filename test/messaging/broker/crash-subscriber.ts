import { startFixture } from '#support/process'
import type { BrokerSetup } from '../../contracts/broker.ts'

/** Returns a function that starts a subscriber process and kills it when it has received `count` messages. */
export function subscriberCrasher(url: string): NonNullable<BrokerSetup['crashSubscriber']> {
  return async ({ topic, group, partition, count }) => {
    const child = startFixture<{ id: string }>(new URL('./subscriber-process.ts', import.meta.url), {
      args: [JSON.stringify({ url, topic, group, partition, prefetch: count })],
    })
    await child.line(() => child.lines.length >= count, { what: 'the subscriber to receive the messages' })
    await child.kill('SIGKILL')
    return { held: child.lines.map((line) => line.id) }
  }
}
