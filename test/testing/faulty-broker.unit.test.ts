import { describe, expect, it } from 'vitest'
import { until } from '#support/wait'
import {
  type Fault,
  type FaultyBrokerOptions,
  faultyBroker,
  memoryBroker,
  testMessage,
} from '../../src/api/testing/index.ts'
import type { Broker, Delivery } from '../../src/messaging/broker/broker.ts'

const messages = Array.from({ length: 60 }, (_, i) =>
  testMessage({ id: `m${i}`, topic: 't', key: `k${i % 3}` }),
)

async function deliver(options: FaultyBrokerOptions, count: number) {
  await using inner = memoryBroker({ partitions: 1 })
  const faults: Fault[] = []
  const broker: Broker = faultyBroker(inner, {
    maxDelayMs: 5,
    onFault: (fault) => faults.push(fault),
    ...options,
  })
  const results = await broker.publish(messages, { signal: AbortSignal.timeout(1_000) })
  const deliveries: Delivery[] = []
  const subscription = await broker.subscribe(
    { topic: 't', group: 'g', partition: 0, prefetch: 1_000 },
    (delivery) => {
      deliveries.push(delivery)
      delivery.ack()
    },
  )
  await until(() => deliveries.length >= count)
  await subscription.close()
  return {
    ids: deliveries.map((d) => d.message.id),
    deliveries,
    results,
    faults,
    unsettled: inner.unsettled('t', 'g'),
  }
}

/** Groups the ids by key, in the order of their first delivery. */
function firstPerKey(ids: readonly string[]): string[][] {
  const unique = [...new Set(ids)]
  return [0, 1, 2].map((k) => unique.filter((id) => Number(id.slice(1)) % 3 === k))
}
const inOrder = firstPerKey(messages.map((m) => m.id))

describe('faultyBroker', () => {
  it('injects no faults by default', async () => {
    const { ids, faults, unsettled } = await deliver({}, 60)
    expect(ids).toEqual(messages.map((m) => m.id))
    expect(faults).toEqual([])
    expect(unsettled).toBe(0)
  })

  it('delivers duplicates and marks them as redelivered', async () => {
    const { ids, deliveries, unsettled } = await deliver({ duplicate: 1 }, 120)
    expect(ids.slice().sort()).toEqual([...messages, ...messages].map((m) => m.id).sort())
    expect(deliveries.filter((d) => d.redelivered)).toHaveLength(60)
    expect(firstPerKey(ids)).toEqual(inOrder)
    expect(unsettled).toBe(0)
  })

  it('preserves the order within each key when it delays and reorders', async () => {
    const { ids, faults } = await deliver({ delay: 0.3, reorder: 0.3 }, 60)
    expect(ids).not.toEqual(messages.map((m) => m.id))
    expect(firstPerKey(ids)).toEqual(inOrder)
    expect(new Set(faults.map((f) => f.kind))).toEqual(new Set(['delay', 'reorder']))
  })

  it('reorders within a key if reorderWithin is "all"', async () => {
    const { ids } = await deliver({ reorder: 0.5, reorderWithin: 'all' }, 60)
    expect(firstPerKey(ids)).not.toEqual(inOrder)
  })

  it('does not confirm later messages of a key after it loses a confirmation', async () => {
    const { ids, results } = await deliver({ loseResponse: 0.1 }, 60)
    expect(ids).toHaveLength(60)
    expect(results.some((r) => r.kind === 'unknown')).toBe(true)
    for (let k = 0; k < 3; k++) {
      const kinds = results.filter((_, i) => i % 3 === k).map((r) => r.kind)
      expect(kinds.slice(kinds.indexOf('unknown')).includes('stored')).toBe(!kinds.includes('unknown'))
    }
  })

  it('drops messages but reports them as stored if `lose` is set', async () => {
    const { ids, results } = await deliver({ lose: 0.5 }, 10)
    expect(results.every((r) => r.kind === 'stored')).toBe(true)
    expect(ids.length).toBeLessThan(60)
  })

  it('makes the same choices for the same seed', async () => {
    const faults = async (seed: number) =>
      (await deliver({ seed, delay: 0.2 }, 60)).faults.map((f) => [f.kind, f.message.id, f.byMs])
    expect(await faults(3)).toEqual(await faults(3))
    expect(await faults(3)).not.toEqual(await faults(4))
  })

  it.each([
    [{ duplicate: 2 }, 'duplicate'],
    [{ lose: -0.1 }, 'lose'],
    [{ maxDelayMs: -1 }, 'maxDelayMs'],
    [{ reorderWithin: 'topics' }, 'reorderWithin'],
    [{ drop: 1 }, 'drop'],
  ])('rejects the options %j', (options, text) => {
    expect(() => faultyBroker(memoryBroker(), options as FaultyBrokerOptions)).toThrow(text)
  })
})
