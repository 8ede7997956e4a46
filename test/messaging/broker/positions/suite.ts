/** Tests the position that a consumer keeps in its store. The files of NATS and Kafka run these on their servers. */
import { randomUUID } from 'node:crypto'
import { advance } from 'holdfast/testing'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { LaggingCluster } from '#support/database/lagging-standby'
import { keepState } from '#support/go-back'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { type OwnTransaction, sql } from '../../../../src/index.ts'
import { freshShop, openShop, record } from '../../../api/messages/shop.ts'
import { openBroker } from '../open-broker.ts'

type Handler = (tx: OwnTransaction, id: string, context: { signal: AbortSignal }) => Promise<unknown>

/** Opens one process of a service. An event's key is the first letter of its id. */
export async function openBilling(brokerUrl: string, databaseUrl: string, topic: string, partitions = 1) {
  const errors: string[] = []
  const log = { debug() {}, info() {}, warn() {}, error: (message: string) => void errors.push(message) }
  const { broker, close } = await openBroker(brokerUrl, { partitions, log })
  onTestFinished(close)
  const { hf, effects } = openShop(databaseUrl, { broker: () => broker })
  const sales = hf.topic(topic, { events: { placed: v.string() }, key: (id) => id.slice(0, 1) })
  return {
    hf,
    errors,
    effects,
    has: (...ids: string[]) => expect.poll(effects).toEqual(ids),
    publish: (id: string) => sales.publish(hf, 'placed', id),
    async start(placed: Handler = record, options: { from?: 'latest' } = {}) {
      const worker = hf.worker([sales.consumer('billing', { placed }, options)])
      await worker.start()
      return worker
    },
    /** Relays the published events without handling them. */
    relay: async () => expect(await hf.worker([]).drain()).toBe(true),
    /** Lets the inbox's records expire. */
    async waitEightDays() {
      const worker = hf.worker([])
      await advance(worker, 8 * 86_400_000)
      await worker.drain()
      await worker.stop()
      await hf.transaction((tx) => tx.execute('delete from holdfast_idempotency_record'))
    },
  }
}

/** `forgetGroup` deletes the broker's own position of the group `billing`. */
export function describePositions(brokerUrl: string, forgetGroup: (topic: string) => Promise<unknown>): void {
  async function freshBilling(kind: (typeof storeKinds)[number] = 'sqlite') {
    const [{ url }, topic] = [await freshShop(kind), `sales-${randomUUID()}`]
    const reopen = () => openBilling(brokerUrl, url, topic)
    return { ...(await reopen()), url, topic, reopen }
  }

  it('handles a surviving event again after a failover has lost its effect, without waiting for another event', async () => {
    await using cluster = await LaggingCluster.start()
    const billing = await openBilling(brokerUrl, cluster.url, `sales-${randomUUID()}`)
    await billing.hf.migrate()
    await cluster.query('create table effect (at serial, what text)')
    const before = await billing.start()
    await billing.publish('a1')
    await billing.has('a1')
    await before.stop()
    await billing.publish('a2')
    await billing.relay() // so that the relay has nothing to send again
    await cluster.attachStandby()
    await cluster.lag()
    const worker = await billing.start()
    await billing.has('a1', 'a2')
    await cluster.failOver()
    await until(async () => (await billing.effects()).length === 2)
    await until(() => billing.publish('a3'))
    await billing.has('a1', 'a2', 'a3')
    await worker.stop()
  })

  it.each(storeKinds)(
    'rereads what a restore of %s has lost, but nothing from before `latest`',
    async (kind) => {
      const billing = await freshBilling(kind)
      await billing.publish('a0')
      await billing.relay()
      await (await billing.start(record, { from: 'latest' })).stop()
      const goBack = await keepState(billing.url)
      const worker = await billing.start(record, { from: 'latest' })
      await billing.publish('a1')
      await billing.has('a1')
      await worker.stop()
      await billing.hf.close()
      await goBack()
      const restored = await billing.reopen()
      await restored.start(record, { from: 'latest' })
      await restored.publish('a2')
      await restored.has('a1', 'a2')
    },
  )

  it.each(['has kept', 'has lost'])(
    'repeats no event after a pause longer than the inbox remembers, if the broker %s its position',
    async (broker) => {
      const billing = await freshBilling()
      // The failing event stays unacknowledged, because an outage is first waited out in memory.
      const worker = await billing.start(async (tx, id) => {
        if (id === 'b1') throw Object.assign(new Error('down'), { isUnavailable: true })
        await record(tx, id)
      })
      for (const id of ['a1', 'b1', 'a2']) await billing.publish(id)
      await billing.has('a1', 'a2')
      await worker.stop()
      if (broker === 'has lost') await forgetGroup(billing.topic)
      await billing.waitEightDays()
      await billing.start()
      await billing.has('a1', 'a2', 'b1')
      await billing.publish('a3')
      await billing.has('a1', 'a2', 'b1', 'a3')
    },
  )

  it.each([
    ['has stopped', sql`delete from holdfast_inbox_session`],
    ['has crashed', sql`update holdfast_inbox_session set owner = 'release 0.1.0'`],
  ])("continues at the broker's position after a process of release 0.1.0 %s", async (_, itsWrite) => {
    const billing = await freshBilling()
    await (await billing.start()).stop()
    await billing.hf.transaction((tx) =>
      tx.execute('create table kept as select * from holdfast_inbox_session'),
    )
    const worker = await billing.start()
    await billing.publish('a1')
    await billing.has('a1')
    await worker.stop()
    await billing.hf.transaction(async (tx) => {
      await tx.execute('replace into holdfast_inbox_session select * from kept')
      await tx.execute(itsWrite)
    })
    await billing.waitEightDays()
    await billing.start()
    await billing.publish('a2')
    await billing.has('a1', 'a2')
  })
}
