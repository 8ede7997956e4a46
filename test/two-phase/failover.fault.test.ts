/**
 * Two-phase commit across failovers of a Patroni cluster. Three shops use the cluster at the same time: for a
 * participant, for a log that also holds the orders, and for a log alone.
 * @module-tag slow
 */
import { chmodSync } from 'node:fs'
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { describeWith, etcdServer } from '#support/servers'
import { until } from '#support/wait'
import { failpoints } from '../../src/api/testing/index.ts'
import { Cluster, isPatroniInstalled } from '../soak/cluster.ts'
import { openShop } from './shop.ts'

type Shop = ReturnType<typeof openShop>

const etcd = isPatroniInstalled() ? await etcdServer() : { missing: 'patroni is not installed' }

describeWith(etcd, 'two-phase commit on a Patroni cluster', (etcdUrl) => {
  const cleanUps: (() => unknown)[] = []
  let cluster: Cluster
  let outside: [string, string]

  beforeAll(async () => {
    const folder = tempFolder('patroni')
    chmodSync(folder.path, 0o755)
    cleanUps.push(() => folder.remove())
    cluster = new Cluster(folder.path, etcdUrl)
    cleanUps.push(() => cluster.stop())
    await cluster.start()
    const [one, two] = [await freshDatabase(), await freshDatabase()]
    cleanUps.push(one.drop, two.drop)
    outside = [one.url, two.url]
  })
  afterAll(async () => {
    for (const cleanUp of cleanUps.reverse()) await cleanUp()
  })
  afterEach(() => failpoints.reset())

  async function openShops(name: string) {
    const [one, two] = outside
    const shops = {
      participant: openShop({ orders: one, payments: cluster.url }, `${name}_participant`),
      ordersAndLog: openShop({ orders: cluster.url, payments: one }, `${name}_orders`),
      log: openShop({ orders: one, payments: two, log: cluster.url }, `${name}_log`),
    }
    for (const shop of Object.values(shops)) {
      cleanUps.push(shop[Symbol.asyncDispose])
      await shop.createTables()
      await shop.move('safe')
      await shop.recover()
    }
    await cluster.addStandby()
    return shops
  }

  /** Recovers until nothing is prepared or pending. Returns the last report. */
  const settle = (shop: Shop) =>
    until(
      async () => {
        const report = await shop.recover()
        const { pending, unreachable, committed, rolledBack } = report
        return pending.length + unreachable.length + committed + rolledBack === 0 ? report : undefined
      },
      { intervalMs: 100, what: 'recovery' },
    )
  const lostRows = async (shop: Shop, side: 'orders' | 'payments') =>
    (await Promise.all((await settle(shop)).lost.map(({ id }) => shop.rowOf(id, side)))).sort()

  it('reports exactly the transactions that a lagging standby has lost', async () => {
    const { participant, ordersAndLog, log } = await openShops('lagging')
    // The standby gets this PREPARE, but not the COMMIT PREPARED.
    const decided = failpoints.arm('two-phase.decided', 'pause', { times: 1 })
    const revived = participant.move('revived')
    await decided.reached
    const [one] = outside
    await using onStandby = openShop({ orders: one, payments: cluster.standbyUrl }, 'lagging_participant')
    await until(() =>
      onStandby.payments.transaction(
        async (tx) => (await tx.query(CAUGHT_UP(await lsnOf(participant))))[0]?.ok,
        {
          readOnly: true,
        },
      ),
    )
    expect(await onStandby.recover()).toMatchObject({
      unreachable: ['payments'],
      pending: [{ decision: 'commit' }],
    })
    await cluster.pauseReplication()
    decided.resume()
    await revived

    for (const shop of [participant, ordersAndLog, log]) {
      await shop.move('finished')
      await until(async () => (await shop.twoPhase.decisions()).length === 0)
      failpoints.arm('two-phase.committing', 'throw', { times: 1 })
      await shop.move('half')
    }
    await cluster.failOver({ fast: true })

    expect(await lostRows(participant, 'orders')).toEqual(['finished', 'half'])
    expect(await participant.rows()).toEqual({
      orders: ['finished', 'half', 'revived', 'safe'],
      payments: ['revived', 'safe'],
    })
    // No commit of "half" has survived the failover, so it is rolled back.
    expect(await lostRows(ordersAndLog, 'payments')).toEqual(['finished'])
    expect(await ordersAndLog.rows()).toEqual({ orders: ['safe'], payments: ['finished', 'safe'] })
    // The receipt of one branch proves the lost decision, so the other branch commits.
    expect(await lostRows(log, 'payments')).toEqual(['finished', 'half'])
    const all = ['finished', 'half', 'safe']
    expect(await log.rows()).toEqual({ orders: all, payments: all })
  })

  it('stays atomic and loses nothing with a synchronous standby', async () => {
    const shops = Object.values(await openShops('synchronous'))
    await cluster.makeSynchronous()
    let isRunning = true
    const confirmed = shops.map((): string[] => [])
    const refused = shops.map((): string[] => [])
    const clients = shops.flatMap((shop, i) =>
      [0, 1, 2].map(async (client) => {
        for (let n = 0; isRunning; n++) {
          const id = `${client}-${n}`
          await shop.move(id).then(
            () => confirmed[i]?.push(id),
            async (error: { outcome?: string }) => {
              if (error.outcome === 'not-applied') refused[i]?.push(id)
              await new Promise((resolve) => setTimeout(resolve, 200))
            },
          )
        }
      }),
    )
    const twentyMore = async () => {
      const counts = confirmed.map((ids) => ids.length + 20)
      await until(() => confirmed.every((ids, i) => ids.length >= (counts[i] as number)))
    }
    await twentyMore()
    await cluster.pauseReplication()
    await cluster.failOver({ fast: true })
    await twentyMore()
    isRunning = false
    await Promise.all(clients)

    for (const [i, shop] of shops.entries()) {
      expect((await settle(shop)).lost).toEqual([])
      const { orders, payments } = await shop.rows()
      expect(payments).toEqual(orders)
      expect(confirmed[i]?.filter((id) => !orders.includes(id))).toEqual([])
      expect(refused[i]?.filter((id) => orders.includes(id))).toEqual([])
    }
    expect(refused.flat()).not.toEqual([])
  })
})

const CAUGHT_UP = (lsn: unknown) => `select pg_last_wal_replay_lsn() >= '${lsn}' as ok`
const lsnOf = ({ payments }: Shop) =>
  payments.transaction(async (tx) => (await tx.query('select pg_current_wal_lsn()::text as lsn'))[0]?.lsn)
