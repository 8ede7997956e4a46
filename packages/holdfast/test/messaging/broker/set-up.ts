import type { BrokerServer, BrokerSetup } from '../../../../../test/contracts/broker.ts'
import { subscriberCrasher } from './crash-subscriber.ts'
import { type OpenBroker, openBroker } from './open-broker.ts'

/** Returns the contract suite's `setUp` function for a broker URL. Pass `server` if tests may kill it. */
export function setUpOn(url: string, server?: BrokerServer): () => Promise<BrokerSetup> {
  return async () => {
    const opened: OpenBroker[] = []
    return {
      open: async () => {
        const one = await openBroker(url)
        opened.push(one)
        return one.broker
      },
      crashSubscriber: subscriberCrasher(url),
      ...(server && { server }),
      dispose: async () => {
        for (const { close } of opened) await close()
      },
    }
  }
}
