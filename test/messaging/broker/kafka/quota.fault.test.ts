/** A node lets a client use ten seconds' worth of its quota at once, and then does not read its connection for a while. */
import { randomBytes, randomUUID } from 'node:crypto'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { freshShop, record } from '../../../api/messages/shop.ts'
import { asOperator, describeKafka, open } from './cluster.ts'
import * as driver from './driver.ts'

await describeKafka('Kafka with a quota of 10 kB per second', {}, ({ url }) => {
  async function shopUnder(key: string) {
    const clientId = randomUUID()
    const entities = [{ entityType: 'client-id', entityName: clientId }]
    const quota = { entities, ops: [{ key, value: 10_000, remove: false }] }
    await asOperator(url, (c) => driver.alterClientQuotasV1.api.async(c, [quota] as never, false))
    const logged: string[] = []
    const note = (message: string) => void logged.push(message)
    const { hf, effects } = await freshShop('sqlite', {
      broker: () => open(url, { clientId }),
      log: { debug() {}, info() {}, warn: note, error: note },
    })
    const scans = hf.topic(clientId, { events: { made: v.string() }, key: () => 'one' })
    const worker = () => hf.worker([scans.consumer('g', { made: (tx) => record(tx, 'made') })])
    const first = worker()
    await first.start()
    await first.stop()
    logged.length = 0 // a new cluster can be slow to answer its first group
    async function send(kilobytes: number): Promise<void> {
      await scans.publish(hf, 'made', randomBytes(kilobytes * 500).toString('hex'))
      expect(await hf.worker([]).drain()).toBe(true)
    }
    async function expectHandled(count: number): Promise<void> {
      await worker().start()
      await expect.poll(effects).toHaveLength(count)
      expect(logged).toEqual([expect.stringContaining('quota')])
    }
    return { send, expectHandled }
  }

  it('lets a relay wait for longer than its timeouts, and reports no outage', async () => {
    const { send, expectHandled } = await shopUnder('producer_byte_rate')
    await send(250)
    await send(1)
    await expectHandled(2)
  })

  it('lets a consumer wait for longer than its timeouts, and reports no outage', async () => {
    const { send, expectHandled } = await shopUnder('consumer_byte_rate')
    for (let count = 0; count < 6; count++) await send(30)
    await expectHandled(6)
  })
})
