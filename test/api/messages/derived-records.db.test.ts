/** Another program changes Holdfast's records, and keeps their headers. */
import { expect, it } from 'vitest'
import { directBroker } from '../../../src/index.ts'
import { freshShop, Order, record } from './shop.ts'

const placed = (n: number) => JSON.stringify({ type: 'placed', data: { id: 'a', n } })

/** Returns the records that the relay has sent for two publishes with one id. */
async function open() {
  const sent: { key: Buffer | null; value: Buffer | null; headers: Record<string, string> }[] = []
  const broker = directBroker({
    handle: (_, { record: { key, value, headers } }) => void sent.push({ key, value, headers }),
  })
  const shop = await freshShop('sqlite', { broker: () => broker })
  for (const n of [1, 2]) await shop.orders.publish(shop.hf, 'placed', { id: 'a', n }, { id: 'e1' })
  await shop.hf.worker([]).drain()
  const consumer = shop.orders.consumer('c', { placed: (tx, { n }) => record(tx, `${n}`) })
  return { ...shop, consumer, first: sent[0] as (typeof sent)[0], second: sent[1] as (typeof sent)[0] }
}

it('treats copies of a record as one event, even if a copy lacks the key or the same id was published twice', async () => {
  const { consumer, first, second, effects } = await open()
  await consumer.handle({ ...first, id: 'offset 0' })
  await consumer.handle({ ...first, id: 'offset 1', headers: { ...first.headers, via: 'mirror' } })
  await consumer.handle({ value: String(first.value), headers: first.headers })
  await consumer.handle({ ...second, id: 'offset 2' })
  expect(await effects()).toEqual(['1'])
})

it('treats a record as a new event if its value or key differs', async () => {
  const { consumer, first, effects } = await open()
  for (const _ of [1, 2]) {
    await consumer.handle({ ...first, id: 'offset 0' })
    await consumer.handle({ ...first, id: 'offset 1', value: placed(7) })
    await consumer.handle({ ...first, id: 'offset 2', key: 'b' })
    await consumer.handle({ ...first, id: 'offset 3', key: null })
  }
  expect(await effects()).toEqual(['1', '7', '1', '1'])
})

it.each([undefined, 'e1'])(
  'rejects a modified copy of a Holdfast record if the id passed with the copy is %s',
  async (id) => {
    const { consumer, first } = await open()
    await expect(consumer.handle({ ...first, id, value: placed(7) })).rejects.toThrow(
      'differs from what Holdfast has sent',
    )
  },
)

it('detects duplicates by the holdfast-id header alone if a record has no checksum', async () => {
  const { consumer, effects } = await open()
  for (const n of [1, 2])
    await consumer.handle({ id: `offset ${n}`, value: placed(n), headers: { 'holdfast-id': 'e1' } })
  expect(await effects()).toEqual(['1'])
})

it('uses the id that decode returns, or else the id of the record', async () => {
  const { hf, first, second, effects } = await open()
  const topic = hf.topic('copies', {
    events: { placed: Order },
    key: ({ id }) => id,
    decode: ({ headers, json }) => ({ type: 'placed', id: headers.line, data: Object(json()).data }),
  })
  const consumer = topic.consumer('c', {
    placed: (tx, _, { id, headers }) => record(tx, `${id} ${Object.keys(headers)}`),
  })
  const withLine = (line: string) => ({ ...first, headers: { ...first.headers, line } })
  for (const one of [
    first,
    second,
    withLine('x'),
    withLine('y'),
    { ...withLine('x'), id: 'offset 9', value: placed(7) },
  ])
    await consumer.handle(one)
  expect(await effects()).toEqual(['e1 ', 'x line', 'y line'])
})
