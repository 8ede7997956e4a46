import { randomUUID } from 'node:crypto'
import { expect, it } from 'vitest'
import type { Message } from '../../../src/messaging/broker/broker.ts'
import { brokerRecordOf } from '../../../src/messaging/broker/record.ts'
import type { BrokerFixture, ForeignClient } from './fixture.ts'
import { byKey, message, messages, range } from './messages.ts'
import { publishAll } from './publish.ts'
import { readAll, readPartition } from './read.ts'

export function foreignTopic(): string {
  return `Order_events-${randomUUID()}`
}

/** Tests destinations and records that another program has created. */
export function describeForeign(fixture: BrokerFixture): void {
  async function setUp(partitions = 1) {
    const other = (await fixture.setup.foreign?.()) as ForeignClient
    const topic = foreignTopic()
    await other.create(topic, partitions)
    return { other, topic, broker: await fixture.open({ createTopics: false }) }
  }

  it('publishes to a topic under its given name, with headers that other programs find', async () => {
    const { other, topic, broker } = await setUp()
    const sent = { ...message(topic, 'k'), payload: '{"n":1}', headers: { traceparent: '00-ab-cd-01' } }
    await publishAll(broker, [sent])
    expect(await other.receive(topic, (all) => all.length > 0)).toMatchObject([
      { value: '{"n":1}', headers: { traceparent: '00-ab-cd-01', 'holdfast-id': sent.id } },
    ])
  })

  it('reports a missing topic without creating it, and publishes the other messages', async () => {
    const { topic, broker } = await setUp()
    const missing = foreignTopic()
    const error = { code: 'DESTINATION_UNAVAILABLE', message: expect.stringContaining('does not exist') }
    const { signal } = new AbortController()
    const batch = [message(missing, 'a'), message(topic, 'a'), message(topic, 'b')]
    expect(await broker.publish(batch, { signal })).toMatchObject([
      { kind: 'unavailable', error },
      { kind: 'unknown', error: { code: 'MESSAGE_NOT_SENT' } },
      { kind: 'stored' },
    ])
    expect(await broker.publish(batch.slice(0, 1), { signal })).toMatchObject([{ kind: 'unavailable' }])
    await expect(broker.partitionsOf({ topic: missing, group: 'g' })).rejects.toMatchObject(error)
    await expect(readPartition(broker, missing, 'g', 0)).rejects.toMatchObject(error)
  })

  it('reads the partitions of each topic from the broker, and sees added partitions', async () => {
    const { other, topic, broker } = await setUp(2)
    const larger = foreignTopic()
    await other.create(larger, 5)
    const count = (of: string) => broker.partitionsOf({ topic: of, group: 'g' })
    expect([await count(topic), await count(larger)]).toEqual([2, 5])
    await other.grow(topic, 3)
    await expect.poll(() => count(topic)).toBe(3)
    await other.send(
      topic,
      range(3).map((partition) => ({ partition, value: String(partition) })),
    )
    for (const partition of range(3)) {
      const reader = await readPartition(broker, topic, 'g', partition)
      await reader.until(1)
      expect(reader.messages.map(({ payload }) => payload)).toEqual([String(partition)])
    }
  })

  it('gives identical records distinct ids that stay the same on redelivery, and keeps their order', async () => {
    const { other, topic, broker } = await setUp()
    await other.send(
      topic,
      range(5).map((i) => ({ value: '{"add":1}', id: `m${i}` })),
    )
    await other.send(topic, [{ value: '{"add":1}', headers: { 'holdfast-id': 'chosen' } }])
    const first = await readPartition(broker, topic, 'g', 0, { settle: false })
    await first.until(6)
    await first.close()
    const second = await readAll(broker, topic, 'g')
    await second.until(6)
    const ids = first.messages.map(({ id }) => id)
    expect([new Set(ids).size, ids.at(-1)]).toEqual([6, 'chosen'])
    expect(Object.values(byKey(second.messages))).toEqual([ids])
    expect(second.messages[0]?.key).not.toBeNull()
  })

  it('delivers the exact bytes of any record', async () => {
    const { other, topic, broker } = await setUp()
    const binary = Buffer.from([0, 255, 254, 34])
    const values = [binary, binary, ' {"account": 1234567890123456789} ', '\uFEFFa\0b', '']
    await other.send(topic, [
      ...values.map((value) => ({ value })),
      { key: binary, value: null, headers: { bytes: binary, text: 'ü' } },
    ])
    const reader = await readAll(broker, topic, 'g')
    await reader.until(6)
    expect(new Set(reader.messages.map(({ id }) => id)).size).toBe(6)
    const records = reader.messages.map((one: Message) => brokerRecordOf(one))
    expect(records.slice(0, 5).map(({ key, value }) => [key, value])).toEqual(
      values.map((value) => [null, Buffer.from(value)]),
    )
    expect(records[2]?.json()).toEqual({ account: 1234567890123456789n })
    expect(records[5]).toMatchObject(
      other.hasKeys ? { key: binary, value: null } : { value: Buffer.alloc(0) },
    )
    expect(Object.fromEntries(records[5]?.rawHeaders ?? [])).toMatchObject({
      bytes: binary,
      text: Buffer.from('ü'),
    })
  })

  it('publishes all messages of a key to one partition of an existing topic', async () => {
    const { topic, broker } = await setUp(3)
    const batch = messages(topic, 30, 6)
    await publishAll(broker, batch)
    const readers = await Promise.all(
      range(3).map((partition) => readPartition(broker, topic, 'g', partition)),
    )
    await expect.poll(() => readers.flatMap((reader) => reader.messages).length).toBe(30)
    expect(Object.assign({}, ...readers.map((reader) => byKey(reader.messages)))).toEqual(byKey(batch))
  })
}
