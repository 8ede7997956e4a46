import { describe, expect, it } from 'vitest'
import { fc } from '#support/random/fast-check'
import { encodeName } from '../../../src/messaging/broker/names.ts'
import {
  consumerName,
  layoutOfStream,
  partitionOfConsumer,
  streamName,
} from '../../../src/messaging/broker/nats/names.ts'
import { partitionOf } from '../../../src/messaging/broker/partition.ts'
import { defaultQueue } from '../../../src/messaging/broker/rabbitmq/queues.ts'

const name = fc.oneof(
  fc.string({ minLength: 1, maxLength: 200, unit: 'grapheme' }),
  fc.stringMatching(/^[a.:_=~ 1-3]{1,6}$/),
)

describe('the names that adapters use on the broker', () => {
  it('differ between topics and groups', async () => {
    const pair = fc.tuple(name, name)
    await fc.assert(
      fc.property(pair, pair, ([t1, g1], [t2, g2]) => {
        expect(defaultQueue(t1, g1) === defaultQueue(t2, g2)).toBe(t1 === t2 && g1 === g2)
        expect(streamName(t1) === streamName(t2)).toBe(t1 === t2)
        expect(partitionOfConsumer(consumerName(g1, 7, 'a'.repeat(16)), g2)).toBe(g1 === g2 ? 7 : undefined)
      }),
    )
  })

  it.each([
    [['a.1', 'a.0', 'a.2'], 3],
    [['a.0', 'a.2'], 1],
    [['a.0', 'b.1'], 1],
    [['a.*.0', 'a.*.1'], 1],
    [['a.created', 'a.cancelled'], 1],
    [[], 1],
  ])('a NATS stream with the subjects %j has %i partitions', (subjects, count) => {
    expect(
      layoutOfStream({ config: { subjects }, created: '', state: { first_seq: 0, last_seq: 0, last_ts: '' } })
        .partitions,
    ).toBe(count)
  })

  it('fit the limits of the servers', async () => {
    await fc.assert(
      fc.property(name, name, (topic, group) => {
        expect(Buffer.byteLength(defaultQueue(topic, group))).toBeLessThanOrEqual(255)
        expect(streamName(topic)).toMatch(/^[^\s.*>/\\]{1,255}$/)
        expect(consumerName(group, 999, 'a'.repeat(16))).toMatch(/^[A-Za-z0-9_=~-]{1,255}$/)
      }),
    )
  })

  it('never change, because servers store them', () => {
    expect([streamName('ORDERS_eu-1'), streamName('a.b')]).toEqual(['ORDERS_eu-1', 'a=2Eb'])
    expect(encodeName('order placed/ü~', 100)).toBe('order=20placed=2F=C3=BC=7E')
    expect(encodeName('x'.repeat(50), 45)).toBe('xxxx~77cf12060d47183ea8c40345e7389e7e05cb0753')
    expect(['a', 'order-17', 'ü', ''].map((key) => partitionOf(key, 8))).toEqual([4, 6, 5, 5])
  })
})
