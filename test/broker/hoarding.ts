import type { BrokerSetup } from '../contracts/broker.ts'
import { startFixture } from '../support/process.ts'

/** Returns a function that starts a subscriber process and kills it when it has received `count` messages. */
export function hoarder(url: string): NonNullable<BrokerSetup['hoard']> {
  return async ({ topic, group, partition, count }) => {
    const child = startFixture<{ id: string }>(new URL('./hoard.ts', import.meta.url), {
      args: [JSON.stringify({ url, topic, group, partition, prefetch: count })],
    })
    await child.line(() => child.lines.length >= count, { what: 'the subscriber to receive the messages' })
    await child.kill('SIGKILL')
    return { held: child.lines.map((line) => line.id) }
  }
}
