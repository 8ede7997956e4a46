import { type Broker, type Delivery, HoldfastError } from 'holdfast'

/** Simulates a network partition. Between `cut` and `heal`, publishing fails and incoming messages wait. */
export interface Gate {
  readonly broker: Broker
  cut(): void
  heal(): void
  readonly isCut: boolean
}

export function gate(inner: Broker): Gate {
  let isCut = false
  let waiting: (() => void)[] = []
  return {
    broker: {
      name: inner.name,
      ...(inner.identify && { identify: inner.identify.bind(inner) }),
      partitionsOf: (group) => inner.partitionsOf(group),
      publish: async (batch, options) => {
        if (isCut)
          throw new HoldfastError(
            'BROKER_UNAVAILABLE',
            { broker: inner.name },
            { cause: 'the site is disconnected' },
          )
        return inner.publish(batch, options)
      },
      subscribe: (subscription, deliver) =>
        inner.subscribe(subscription, (delivery: Delivery) => {
          if (isCut) waiting.push(() => deliver(delivery))
          else deliver(delivery)
        }),
      close: () => inner.close(),
      [Symbol.asyncDispose]: () => inner.close(),
    },
    cut() {
      isCut = true
    },
    heal() {
      isCut = false
      const now = waiting
      waiting = []
      for (const deliver of now) deliver()
    },
    get isCut() {
      return isCut
    },
  }
}
