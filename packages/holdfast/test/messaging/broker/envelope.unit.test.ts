import { describe, expect, it } from 'vitest'
import { fromNats } from '../../../src/messaging/broker/nats/envelope.ts'
import type { NatsMessageLike } from '../../../src/messaging/broker/nats/nats-client.ts'
import { fromDelivery } from '../../../src/messaging/broker/rabbitmq/envelope.ts'

/**
 * A message from another program must not make the subscription fail. The broker would redeliver it forever,
 * which would block its partition.
 */
describe('a message from another program', () => {
  const unnamed = { id: '', topic: 't', key: null, headers: {}, publishedAtMs: 0 }

  it('arrives from RabbitMQ with its payload and an empty id', () => {
    expect(fromDelivery({ body: Buffer.from('hello') }, 't')).toEqual({ ...unnamed, payload: 'hello' })
    expect(fromDelivery({ body: { a: 1 }, headers: { 'holdfast-headers': '{' } }, 't')).toEqual({
      ...unnamed,
      payload: '{"a":1}',
    })
    expect(fromDelivery({ body: '1', headers: { 'holdfast-headers': 'null' } }, 't')).toEqual({
      ...unnamed,
      payload: '1',
    })
  })

  it('arrives from NATS with its payload and an empty id', () => {
    for (const header of [undefined, '', '{', 'null', '7']) {
      const message = { string: () => 'hello', headers: { get: () => header } } as unknown as NatsMessageLike
      expect(fromNats(message, 't')).toEqual({ ...unnamed, payload: 'hello' })
    }
    expect(fromNats({ string: () => 'hello' } as NatsMessageLike, 't')).toEqual({
      ...unnamed,
      payload: 'hello',
    })
  })
})
