/** Tests the lifecycle of a subscription with a fake server consumer. */
import { describe, expect, it } from 'vitest'
import { manualClock } from '#support/manual-clock'
import { until } from '#support/wait'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import type { Delivery, Message } from '../../../src/messaging/broker/broker.ts'
import { BrokerConnection } from '../../../src/messaging/broker/connection.ts'
import { BrokerLifecycle } from '../../../src/messaging/broker/lifecycle.ts'
import {
  openSubscription,
  type ServerConsumer,
  type ServerConsumerEvents,
  type ServerSubscription,
} from '../../../src/messaging/broker/subscription.ts'

const MESSAGE: Message = { id: 'm', topic: 't', key: null, payload: '{}', headers: {}, publishedAtMs: 0 }

describe('a subscription', () => {
  it('ends if its consumer is lost: deliveries and acknowledgments then have no effect', async () => {
    const fixture = createFixture()
    const { received, subscription } = await fixture.subscribe()
    fixture.events.deliver(MESSAGE, false, fixture.acknowledge)
    fixture.events.deliver(MESSAGE, false, fixture.acknowledge)
    received[0]?.ack()
    received[0]?.ack()
    fixture.events.fail(new Error('the channel was closed'))
    received[1]?.ack()
    fixture.events.deliver(MESSAGE, true, fixture.acknowledge)
    await expect(subscription.done).rejects.toThrow(/test at 127\.0\.0\.1:1: the channel was closed/)
    expect([received.length, fixture.acknowledged]).toEqual([2, 1])
    await subscription.close()
    expect(fixture.closed).toBe(1)
    expect(fixture.lifecycle.hasSubscriptions).toBe(false)
  })

  it('ends if the connection is lost, even if the driver never reports it for the consumer', async () => {
    const fixture = createFixture()
    const { subscription } = await fixture.subscribe()
    fixture.connection.down()
    await expect(subscription.done).rejects.toMatchObject({ code: 'BROKER_UNAVAILABLE' })
    expect(fixture.closed).toBe(1)
    fixture.connection.up()
    const next = await fixture.subscribe()
    fixture.events.deliver(MESSAGE, false, fixture.acknowledge)
    expect(next.received.length).toBe(1)
  })

  it.each([
    ['fails to open', () => Promise.reject(new Error('no such queue'))],
    ['never opens', () => new Promise<void>(() => {})],
  ])(
    "throws BROKER_UNAVAILABLE if the driver's consumer %s, and closes that consumer exactly once",
    async (_title, open) => {
      const fixture = createFixture(open)
      const failed = expect(fixture.subscribe()).rejects.toMatchObject({ code: 'BROKER_UNAVAILABLE' })
      await until(() => fixture.opened === 1)
      await fixture.clock.advance(10_000)
      await failed
      expect(fixture.closed).toBe(1)
      expect(fixture.lifecycle.hasSubscriptions).toBe(false)
    },
  )

  it('ends if the subscriber or the driver throws, instead of ending the process', async () => {
    const fixture = createFixture()
    const first = await fixture.subscribe(() => {
      throw new TypeError('a fault of the subscriber')
    })
    fixture.events.deliver(MESSAGE, false, fixture.acknowledge)
    await expect(first.subscription.done).rejects.toThrow('a fault of the subscriber')
    const second = await fixture.subscribe()
    fixture.events.deliver(MESSAGE, false, () => {
      throw new Error('the socket is closed')
    })
    second.received[0]?.ack()
    await expect(second.subscription.done).rejects.toThrow('the socket is closed')
  })

  it('fails after a second without a connection, with the reason, and never opens the consumer', async () => {
    const fixture = createFixture()
    fixture.connection.down(
      new AggregateError([new Error('refused by ::1'), new Error('refused by 127.0.0.1')]),
    )
    const failed = expect(fixture.subscribe()).rejects.toThrow('refused by ::1; refused by 127.0.0.1')
    await fixture.clock.advance(1_000)
    await failed
    expect(fixture.opened).toBe(0)
  })
})

function createFixture(open: () => Promise<void> = async () => {}) {
  const clock = manualClock()
  const fixture = {
    clock,
    prefetches: new Map<string, number>(),
    lifecycle: new BrokerLifecycle<ServerSubscription>('test'),
    connection: new BrokerConnection({ broker: 'test', address: () => '127.0.0.1:1', clock, log: silentLog }),
    events: undefined as unknown as ServerConsumerEvents,
    opened: 0,
    closed: 0,
    acknowledged: 0,
    acknowledge: () => void fixture.acknowledged++,
    async subscribe(deliver: (delivery: Delivery) => void = () => {}) {
      const received: Delivery[] = []
      const consumer: ServerConsumer = {
        open(events) {
          fixture.events = events
          fixture.opened++
          return open()
        },
        close: async () => void fixture.closed++,
      }
      const options = { topic: 't', group: 'g', partition: 0, prefetch: 10 }
      const subscription = await openSubscription(
        { options, createConsumer: () => consumer },
        fixture,
        (delivery) => {
          received.push(delivery)
          deliver(delivery)
        },
      )
      return { subscription, received }
    },
  }
  return fixture
}
