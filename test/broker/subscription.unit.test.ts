/** Tests the lifecycle of a subscription with a fake server consumer. */
import { describe, expect, it } from 'vitest'
import { BrokerConnection } from '../../src/broker/connection.ts'
import type { Delivery, Message } from '../../src/broker/index.ts'
import { BrokerLifecycle } from '../../src/broker/lifecycle.ts'
import {
  type LinkEvents,
  type LinkSubscription,
  type ServerConsumer,
  subscribeOver,
} from '../../src/broker/subscription.ts'
import { silentLog } from '../../src/core/index.ts'
import { manualClock } from '../../src/testing/index.ts'
import { until } from '../support/wait.ts'

const MESSAGE: Message = { id: 'm', topic: 't', key: null, payload: '{}', headers: {}, publishedAtMs: 0 }

describe('a subscription', () => {
  it('ends if its link is lost: deliveries and acknowledgments then have no effect', async () => {
    const scene = play()
    const { got, subscription } = await scene.subscribe()
    scene.events.deliver(MESSAGE, false, scene.acknowledge)
    scene.events.deliver(MESSAGE, false, scene.acknowledge)
    got[0]?.ack()
    got[0]?.ack()
    scene.events.lose(new Error('the channel was closed'))
    got[1]?.ack()
    scene.events.deliver(MESSAGE, true, scene.acknowledge)
    await expect(subscription.done).rejects.toThrow(/test at 127\.0\.0\.1:1: the channel was closed/)
    expect([got.length, scene.acknowledged]).toEqual([2, 1])
    await subscription.close()
    expect(scene.closed).toBe(1)
    expect(scene.life.hasSubscriptions).toBe(false)
  })

  it('ends if the connection is lost, even if the driver never reports it for the link', async () => {
    const scene = play()
    const { subscription } = await scene.subscribe()
    scene.connection.down()
    await expect(subscription.done).rejects.toMatchObject({ code: 'BROKER_UNAVAILABLE' })
    expect(scene.closed).toBe(1)
    scene.connection.up()
    const next = await scene.subscribe()
    scene.events.deliver(MESSAGE, false, scene.acknowledge)
    expect(next.got.length).toBe(1)
  })

  it.each([
    ['fails to open', () => Promise.reject(new Error('no such queue'))],
    ['never opens', () => new Promise<void>(() => {})],
  ])('closes a link that %s, once', async (_title, open) => {
    const scene = play(open)
    const failed = expect(scene.subscribe()).rejects.toMatchObject({ code: 'BROKER_UNAVAILABLE' })
    await until(() => scene.opened === 1)
    await scene.clock.advance(10_000)
    await failed
    expect(scene.closed).toBe(1)
    expect(scene.life.hasSubscriptions).toBe(false)
  })

  it('ends if the subscriber or the driver throws, instead of ending the process', async () => {
    const scene = play()
    const first = await scene.subscribe(() => {
      throw new TypeError('a fault of the subscriber')
    })
    scene.events.deliver(MESSAGE, false, scene.acknowledge)
    await expect(first.subscription.done).rejects.toThrow('a fault of the subscriber')
    const second = await scene.subscribe()
    scene.events.deliver(MESSAGE, false, () => {
      throw new Error('the socket is closed')
    })
    second.got[0]?.ack()
    await expect(second.subscription.done).rejects.toThrow('the socket is closed')
  })

  it('fails after a second without a connection, with the reason, and never opens the link', async () => {
    const scene = play()
    scene.connection.down(
      new AggregateError([new Error('refused by ::1'), new Error('refused by 127.0.0.1')]),
    )
    const failed = expect(scene.subscribe()).rejects.toThrow('refused by ::1; refused by 127.0.0.1')
    await scene.clock.advance(1_000)
    await failed
    expect(scene.opened).toBe(0)
  })
})

function play(open: () => Promise<void> = async () => {}) {
  const clock = manualClock()
  const scene = {
    clock,
    prefetches: new Map<string, number>(),
    life: new BrokerLifecycle<LinkSubscription>('test'),
    connection: new BrokerConnection({ broker: 'test', address: () => '127.0.0.1:1', clock, log: silentLog }),
    events: undefined as unknown as LinkEvents,
    opened: 0,
    closed: 0,
    acknowledged: 0,
    acknowledge: () => void scene.acknowledged++,
    async subscribe(deliver: (delivery: Delivery) => void = () => {}) {
      const got: Delivery[] = []
      const link: ServerConsumer = {
        open(events) {
          scene.events = events
          scene.opened++
          return open()
        },
        close: async () => void scene.closed++,
      }
      const options = { topic: 't', group: 'g', partition: 0, prefetch: 10 }
      const subscription = await subscribeOver({ options, createLink: () => link }, scene, (delivery) => {
        got.push(delivery)
        deliver(delivery)
      })
      return { subscription, got }
    },
  }
  return scene
}
