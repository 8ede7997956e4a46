import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { Etcd3, EtcdLockFailedError, type Lock } from 'etcd3'
import { holdfast } from 'holdfast'
import { etcdLocks } from 'holdfast/etcd'
import { createLocks, type Locks } from 'holdfast/lock'
import { holdfast as connect } from 'holdfast/pg'
import { redisLocks } from 'holdfast/redis'
import { zookeeperLocks } from 'holdfast/zookeeper'
import { Redis } from 'ioredis'
import zookeeper from 'node-zookeeper-client'
import type pg from 'pg'
// @ts-expect-error: the package's exports omit its types
import Redlock from 'redlock'
import { inTransaction } from '../lib/in-transaction.ts'
import { openPool } from '../lib/server.ts'

/** A lock implementation to measure. `hold` acquires the lock, runs `inside` and releases the lock. */
export interface Implementation {
  readonly system: string
  /** False if the implementation cannot wait for a lock. It is then measured only without contention. */
  readonly waits: boolean
  hold(name: string, inside: () => unknown): Promise<void>
  close(): Promise<void>
}

const TTL_MS = 30_000
/** How often a hand-written lock retries. */
const POLL_MS = 5

export type Engine = 'postgres' | 'sqlite' | 'redis' | 'etcd' | 'zookeeper'

export const BY_HAND = 'two UPDATEs by hand'
export const FENCED = 'holdfast, with a fenced write'
export const FENCED_BY_HAND = 'lease by hand, with a fenced write'
export const ADVISORY = 'advisory lock (no token, not durable)'

/** Opens Holdfast's locks with default options, and the peers of that engine. */
export async function implementationsOf(engine: Engine, url: string): Promise<Implementation[]> {
  if (engine === 'redis') return redisImplementations(url)
  if (engine === 'etcd') return etcdImplementations(url)
  if (engine === 'postgres') return postgresImplementations(openPool(url, 4))
  if (engine === 'zookeeper') {
    const locks = createLocks({ engine: zookeeperLocks(() => zookeeper.createClient(url)), fence: false })
    return [ours('holdfast', locks, async () => {})]
  }
  const hf = holdfast(url)
  await hf.migrate()
  return [ours('holdfast', createLocks(hf), hf.close)]
}

function ours(system: string, locks: Locks, close: () => Promise<void>): Implementation {
  return {
    system,
    waits: true,
    hold: (name, inside) => locks.withLock(name, async () => void (await inside())),
    async close() {
      await locks.close()
      await close()
    },
  }
}

const RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"

function redisImplementations(url: string): Implementation[] {
  const [mine, bare, other] = [new Redis(url), new Redis(url), new Redis(url)]
  const quit = (client: Redis) => async () => client.disconnect()
  bare.defineCommand('bareRelease', { numberOfKeys: 1, lua: RELEASE })
  const redlock = new Redlock([other], { retryCount: -1 })
  redlock.on('error', () => {})
  return [
    ours('holdfast', createLocks({ engine: redisLocks(mine), fence: false }), quit(mine)),
    {
      system: 'SET NX, Lua release',
      waits: false,
      async hold(name, inside) {
        const value = randomUUID()
        if ((await bare.set(name, value, 'PX', TTL_MS, 'NX')) !== 'OK') throw new Error('not free')
        await inside()
        await (bare as unknown as { bareRelease(key: string, value: string): Promise<number> }).bareRelease(
          name,
          value,
        )
      },
      close: quit(bare),
    },
    {
      system: 'node-redlock',
      waits: true,
      async hold(name, inside) {
        const lock = await redlock.acquire([`redlock:${name}`], TTL_MS)
        await inside()
        await lock.release()
      },
      close: quit(other),
    },
  ]
}

export async function postgresImplementations(pool: pg.Pool): Promise<Implementation[]> {
  const hf = connect(pool)
  await hf.migrate()
  await pool.query(
    'create table if not exists bare_lease (name text primary key, epoch bigint not null, until_ms bigint not null) with (fillfactor = 50)',
  )
  await pool.query(`
    insert into bare_lease select 'n' || i, 0, 0 from generate_series(0, 63) as i on conflict do nothing;
    insert into bare_lease values ('contended', 0, 0) on conflict do nothing;
    create table if not exists counter (name text primary key, n bigint not null) with (fillfactor = 50);
    insert into counter select name, 0 from bare_lease on conflict do nothing`)
  const now = '(extract(epoch from clock_timestamp()) * 1000)::bigint'
  const take = {
    name: 'take',
    text: `update bare_lease set epoch = epoch + 1, until_ms = ${now} + ${TTL_MS} where name = $1 and until_ms <= ${now} returning epoch`,
  }
  const give = { name: 'give', text: 'update bare_lease set until_ms = 0 where name = $1 and epoch = $2' }
  const write = { name: 'write', text: 'update counter set n = n + 1 where name = $1' }
  // FOR SHARE keeps the lease from being taken over until the write has committed.
  const fencedWrite = {
    name: 'fenced write',
    text: `${write.text} and exists (select from bare_lease where name = $1 and epoch = $2 for share)`,
  }
  async function acquire(name: string): Promise<string> {
    for (; ; await sleep(POLL_MS * (0.5 + Math.random()))) {
      const { rows } = await pool.query({ ...take, values: [name] })
      if (rows.length === 1) return rows[0].epoch
    }
  }
  const locks = createLocks(hf)
  return [
    {
      system: FENCED,
      waits: true,
      hold: (name, inside) =>
        locks.withLock(name, async () => {
          await inside()
          await hf.transaction((tx) => tx.query({ ...write, values: [name] }))
        }),
      close: async () => {},
    },
    {
      // Like Holdfast's lock, it is durable, expires, and rejects the write of a former holder. But it is not fair.
      system: FENCED_BY_HAND,
      waits: true,
      async hold(name, inside) {
        const values = [name, await acquire(name)]
        await inside()
        await inTransaction(pool, async (client) => {
          const { rowCount } = await client.query({ ...fencedWrite, values })
          if (rowCount !== 1) throw new Error('the lease was lost')
        })
        await pool.query({ ...give, values })
      },
      close: async () => {},
    },
    ours('holdfast', locks, hf.close),
    {
      system: BY_HAND,
      waits: false,
      async hold(name, inside) {
        const { rows } = await pool.query({ ...take, values: [name] })
        if (rows.length !== 1) throw new Error('not free')
        await inside()
        await pool.query({ ...give, values: [name, rows[0].epoch] })
      },
      close: async () => {},
    },
    {
      system: ADVISORY,
      waits: true,
      async hold(name, inside) {
        const client = await pool.connect()
        await client.query('select pg_advisory_lock(hashtext($1))', [name])
        await inside()
        await client.query('select pg_advisory_unlock(hashtext($1))', [name])
        client.release()
      },
      close: () => pool.end(),
    },
  ]
}

function etcdImplementations(url: string): Implementation[] {
  const [mine, other] = [new Etcd3({ hosts: url }), new Etcd3({ hosts: url })]
  /** The driver's lock cannot wait, so a contender polls. */
  async function acquire(name: string): Promise<Lock> {
    for (; ; await sleep(POLL_MS)) {
      try {
        return await other.lock(`bare/${name}`).ttl(30).acquire()
      } catch (error) {
        if (!(error instanceof EtcdLockFailedError)) throw error
      }
    }
  }
  return [
    ours('holdfast', createLocks({ engine: etcdLocks(mine), fence: false }), async () => mine.close()),
    {
      system: 'etcd3 lock()',
      waits: true,
      async hold(name, inside) {
        const lock = await acquire(name)
        await inside()
        await lock.release()
      },
      close: async () => other.close(),
    },
  ]
}
