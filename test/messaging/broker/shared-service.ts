/** A service between two other programs. It reads plain JSON from one topic and writes plain JSON to another. */
import * as v from 'valibot'
import { holdfast, sql } from '../../../src/index.ts'
import { foreignQueues, openBroker } from './open-broker.ts'

const { url, database, inbound, outbound, routingKey } = JSON.parse(process.argv[2] as string)
foreignQueues.set(inbound, [`${inbound}-0`])
const hf = holdfast(database, {
  brokers: { shared: async () => (await openBroker(url, { createTopics: false })).broker },
})
const Scan = v.object({ sku: v.string(), n: v.number() })
const common = { events: { scanned: Scan }, key: ({ sku }: { sku: string }) => sku, broker: 'shared' }
const scans = hf.topic(inbound, { ...common, decode: (record) => ({ type: 'scanned', data: record.json() }) })
const counted = hf.topic(outbound, {
  ...common,
  encode: ({ data }) => ({ value: JSON.stringify(data), routingKey }),
})
const stock = scans.consumer('stock', {
  async scanned(tx, scan, { headers }) {
    await tx.execute(sql`insert into effect (what) values (${JSON.stringify(scan)})`)
    await counted.publish(tx, 'scanned', scan, { headers: { traceparent: headers.traceparent as string } })
    // The first process stops in the middle of a handler, and waits to be killed.
    if (process.argv[3] !== 'hang' || scan.n < 50) return
    console.log('"hanging"')
    await new Promise(() => {})
  },
})
await hf.worker([stock], { ttlMs: 2_000 }).start()
