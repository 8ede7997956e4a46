import type { BrokerServer, BrokerSetup } from '../../contracts/broker.ts'
import { subscriberCrasher } from './crash-subscriber.ts'
import { openBroker } from './open-broker.ts'

/** Returns the contract suite's `setUp` function for a broker URL. Pass `server` if tests may kill it. */
export function setUpOn(url: string, server?: BrokerServer): () => Promise<BrokerSetup> {
  return async () => {
    const opened: { close(): Promise<void> }[] = []
    return {
      open: async (options) => {
        const one = await openBroker(url, options)
        opened.push(one)
        return one.broker
      },
      foreign: async () => {
        const client = await (await import('./foreign-clients.ts')).openForeignClient(url)
        opened.push(client)
        return client
      },
      crashSubscriber: subscriberCrasher(url),
      ...(server && { server }),
      dispose: async () => {
        for (const { close } of opened) await close()
      },
    }
  }
}
