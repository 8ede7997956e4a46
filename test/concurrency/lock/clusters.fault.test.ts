/**
 * Three processes compete for one lock on a three-node cluster. The test kills the cluster's leader, isolates
 * a node and pauses a holder beyond its lease. The wall clocks of two processes are wrong by an hour. At the
 * end, the test checks the order of all fenced writes. HOLDFAST_TEST_LOCK_ROUNDS repeats the faults (default
 * 1).
 *
 * The test starts its own clusters, unless HOLDFAST_TEST_ETCD_CLUSTER or HOLDFAST_TEST_ZOOKEEPER_CLUSTER is
 * set. Faults that cannot be injected into an external cluster are reported as skipped.
 * @module-tag slow
 */
import { randomUUID } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import type { Cluster } from '#support/cluster/cluster-node'
import { describeWithCluster } from '#support/cluster/clusters'
import { checkGuardedWrites } from '#support/history/lock-history'
import { freshPool } from '#support/postgres'
import { type Fixture, startFixture } from '#support/process'
import { postgres } from '#support/store-engines'
import { until } from '#support/wait'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { ContenderLine, Setup } from './fixtures/contender.ts'

const ROUNDS = Number(process.env.HOLDFAST_TEST_LOCK_ROUNDS ?? 1)
const HOUR_MS = 3_600_000

describe.each(['etcd', 'zookeeper'] as const)('%s', (kind) => {
  describeWithCluster(kind, `three nodes of ${kind}`, ({ breakable, ttlMs, open }) => {
    const faults = breakable ? 'kills, a partition, a pause' : 'a pause'
    if (!breakable)
      it.skip('keep fenced writes in token order through kills and a partition (skipped: HOLDFAST_TEST_CLUSTER_COMMAND is not set)', () => {})
    it(`keep fenced writes in token order through ${faults} and a skewed clock`, {
      timeout: 240_000 + 120_000 * ROUNDS,
    }, async () => {
      await using database = await freshPool()
      await using cluster = await open()
      const store = postgres(database.pool)
      await migrate(store, migrations)
      await store.execute(
        'create table written (n bigint generated always as identity, token bigint not null, holder text not null)',
      )
      const name = `resource ${randomUUID()}`
      const urls = cluster.nodes.map((node) => node.url)
      const contenders = [0, HOUR_MS, -HOUR_MS].map((skewMs): Fixture<ContenderLine> => {
        const setup: Setup = { kind, urls, store: database.url, name, ttlMs, skewMs }
        return startFixture<ContenderLine>(new URL('./fixtures/contender.ts', import.meta.url), {
          args: [JSON.stringify(setup)],
        })
      })
      const written = async (): Promise<{ token: bigint; holder: string }[]> =>
        (
          await store.query<{ token: string; holder: string }>(
            sql`select token, holder from written order by n`,
          )
        ).map((row) => ({ token: BigInt(row.token), holder: row.holder }))
      /** Waits until every contender has written again. */
      const progress = async (what: string): Promise<void> => {
        const before = contenders.map(({ lines }) => lines.length)
        try {
          await until(
            () =>
              contenders.every(({ lines }, i) => lines.slice(before[i]).some((line) => line.did === 'wrote')),
            { what: `all contenders to write ${what}` },
          )
        } catch (cause) {
          const context = contenders.map(({ lines, stderr }, i) => [
            lines.slice(before[i]).slice(-5),
            stderr(),
          ])
          throw new Error(`no progress ${what}: ${JSON.stringify(context)}`, { cause })
        }
      }
      await progress('at first')

      for (let round = 0; round < ROUNDS; round++) {
        if (breakable) await breakNodes(cluster, progress)

        const sleeper = contenders[round % contenders.length] as Fixture<ContenderLine>
        const others = contenders.filter((other) => other !== sleeper)
        const from = sleeper.lines.length
        sleeper.send('sleep')
        const { token } = (await until(
          () => sleeper.lines.slice(from).find((line) => line.did === 'sleeps'),
          {
            what: 'the holder to stop itself',
          },
        )) as { token: string }
        await until(async () => (await written()).some((write) => write.token > BigInt(token)), {
          what: 'the next holder to write',
        })
        expect(others.some(({ lines }) => lines.length > 0)).toBe(true)
        sleeper.thaw()
        const after = await until(
          () =>
            sleeper.lines
              .slice(from)
              .find((line) => line.did !== 'sleeps' && line.did !== 'failed' && line.token === token),
          { what: 'the holder that was stopped to try its write' },
        )
        expect(after.did).toBe('refused')
        await progress('after the pause')
      }

      const history = await written()
      expect(checkGuardedWrites(history)).toEqual([])
      // No token was written twice, and every confirmed write is stored.
      const confirmed = contenders.flatMap(({ lines }) => lines.filter((line) => line.did === 'wrote'))
      expect(new Set(history.map((write) => write.token)).size).toBe(history.length)
      const tokens = new Set(history.map((write) => `${write.token}`))
      expect(confirmed.filter((line) => !tokens.has(line.token))).toEqual([])
      for (const contender of contenders) contender.send('stop')
    })
  })
})

/** Kills one node and later isolates one node, so that a majority is always available. */
async function breakNodes(cluster: Cluster, progress: (what: string) => Promise<void>): Promise<void> {
  const leader = await cluster.leader()
  await leader.kill()
  await progress('after the leader was killed')
  await leader.start()

  const cut = await cluster.leader()
  cut.cut()
  await progress('while a node is cut off')
  cut.heal()
  await progress('after healing')
}
