/** Tests the public API on a broker that other programs share. Each broker's test file runs these on its server. */

import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { startFixture } from '#support/process'
import { until } from '#support/wait'
import { freshShop, record } from '../../api/messages/shop.ts'
import type { ReceivedRecord } from '../../contracts/broker/fixture.ts'
import { foreignTopic } from '../../contracts/broker/foreign.ts'
import { range } from '../../contracts/broker/messages.ts'
import { openForeignClient } from './foreign-clients.ts'
import { openBroker } from './open-broker.ts'

export function describeSharedBroker(url: string): void {
  async function openOther() {
    const other = await openForeignClient(url)
    onTestFinished(() => other.close())
    return other
  }

  it('exchanges messages with another client, once each and in order, although the consumer is killed', async () => {
    const [other, shop] = [await openOther(), await freshShop('sqlite')]
    const [inbound, outbound] = [foreignTopic(), foreignTopic()]
    for (const topic of [inbound, outbound]) await other.create(topic, 1)
    const headers = { traceparent: '00-ab-cd-01' }
    const scans = range(100).map((n) => ({ sku: `sku-${n % 4}`, n }))
    await other.send(
      inbound,
      scans.map((scan) => ({ key: scan.sku, value: JSON.stringify(scan), id: `m${scan.n}`, headers })),
    )
    const routingKey = `shop.${outbound}.counted`
    const start = (mode: string) =>
      startFixture<string>(new URL('./shared-service.ts', import.meta.url), {
        args: [JSON.stringify({ url, database: shop.url, inbound, outbound, routingKey }), mode],
      })
    const first = start('hang')
    await first.line((line) => line === 'hanging')
    await first.kill('SIGKILL')
    start('work')
    const received = await other.receive(
      outbound,
      (all) => new Set(all.map(({ value }) => value)).size === 100,
    )
    const bySku = (texts: string[]) =>
      texts.map((text) => JSON.parse(text)).sort((a, b) => a.sku.localeCompare(b.sku))
    const expected = bySku(scans.map((scan) => JSON.stringify(scan)))
    expect(bySku(await shop.effects())).toEqual(expected)
    const byId = new Map(received.map((one) => [one.headers['holdfast-id'], one.value]))
    expect(bySku([...byId.values()])).toEqual(expected)
    expect(received[0]).toMatchObject({
      headers,
      address: other.hasKeys ? expect.stringMatching(/^0\/sku-/) : routingKey,
    })
  })

  it('handles each record that another program has derived from an event, and an exact copy once', async () => {
    const other = await openOther()
    const { broker, close } = await openBroker(url, { createTopics: false })
    onTestFinished(close)
    const { hf, effects } = await freshShop('sqlite', { broker: () => broker })
    const [source, derived, decoded] = [foreignTopic(), foreignTopic(), foreignTopic()]
    for (const topic of [source, derived, decoded]) await other.create(topic, 1)
    const format = { events: { said: v.string() }, key: () => 'k' }
    await hf.topic(source, format).publish(hf, 'said', 'order')
    const lines = hf.topic(decoded, {
      ...format,
      decode: ({ headers }) => ({ type: 'said', id: headers.line, data: headers.line }),
    })
    let failures = 0
    await hf
      .worker([
        hf.topic(derived, format).consumer('g', { said: record }),
        // The failures park all three records, which have the same `holdfast-id`.
        lines.consumer('g', {
          said: (tx, line) => (++failures <= 2 ? expect.unreachable() : record(tx, line)),
        }),
      ])
      .start()
    const [{ value, headers }] = (await other.receive(source, (all) => all.length > 0)) as [ReceivedRecord]
    // NATS itself would drop the records with a repeated `Nats-Msg-Id`.
    const kept = Object.fromEntries(Object.entries(headers).filter(([name]) => name.startsWith('holdfast-')))
    const copy = {
      value,
      headers: kept,
      ...(other.hasKeys && { key: 'k' }),
      ...(url.startsWith('amqp:') && { id: kept['holdfast-id'] as string }),
    }
    const changed = ['a', 'b', 'last'].map((line) => ({ ...copy, value: value.replace('order', line) }))
    await other.send(derived, [copy, copy, ...changed])
    await other.send(
      decoded,
      ['x', 'y', 'x', 'z'].map((line) => ({ ...copy, headers: { ...kept, line } })),
    )
    await until(async () => (await effects()).filter((what) => what === 'last' || what === 'z').length === 2)
    expect((await effects()).sort()).toEqual(['a', 'b', 'last', 'order', 'x', 'y', 'z'])
  })

  it('waits for a missing topic without delaying others, and reads new partitions from the beginning', async () => {
    const other = await openOther()
    const { broker, close } = await openBroker(url, { createTopics: false })
    onTestFinished(close)
    const { hf, effects } = await freshShop('sqlite', { broker: () => broker })
    const [present, late] = [foreignTopic(), foreignTopic()]
    await other.create(present, 2)
    const topics = [present, late].map((name) =>
      hf.topic(name, {
        events: { said: v.string() },
        key: (text) => text,
        encode: ({ data }) => ({ value: data }),
        decode: ({ value }) => ({ type: 'said', data: value?.toString() }),
      }),
    )
    const consumers = topics.map((topic, i) =>
      topic.consumer('g', { said: record }, { from: i === 0 ? 'latest' : 'earliest' }),
    )
    const worker = hf.worker(consumers, { relay: { retry: { maxAttempts: 1 } } })
    const started = worker.start()
    const healthOf = (topic: string) => worker.health().parts[`consumer:${topic}/g`]
    await until(
      () => healthOf(present)?.state === 'working' && healthOf(late)?.lastError?.includes('does not exist'),
    )
    await hf.transaction(async (tx) => {
      await topics[1]?.publish(tx, 'said', 'late')
      await topics[0]?.publish(tx, 'said', 'present')
    })
    await until(async () => (await effects()).includes('present'))
    await other.create(late, 1)
    await other.grow(present, 3)
    await other.send(present, [{ partition: 2, value: 'added' }])
    await started
    await until(async () => new Set(await effects()).size === 3)
    expect((await effects()).sort()).toEqual(['added', 'late', 'present'])
  })
}
