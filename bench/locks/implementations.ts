import { randomUUID } from 'node:crypto'
import { Etcd3 } from 'etcd3'
import { holdfast } from 'holdfast'
import { etcdLocks } from 'holdfast/etcd'
import { createLocks, type Locks } from 'holdfast/lock'
import { holdfast as connect } from 'holdfast/pg'
import { redisLocks } from 'holdfast/redis'
import { Redis } from 'ioredis'
import type pg from 'pg'
import Redlock from 'redlock'

/** A lock implementation to measure. `hold` acquires the lock, runs `inside` and releases the lock. */
export interface Implementation {
  readonly system: string
  /** False if the implementation cannot wait for a lock. It is then measured only without contention. */
  readonly waits: boolean
  hold(name: string, inside: () => void): Promise<void>
  close(): Promise<void>
}

const TTL_MS = 30_000
const WAIT_MS = 60_000

function ours(system: string, locks: Locks, close: () => Promise<void>): Implementation {
  return {
    system,
    waits: true,
    async hold(name, inside) {
      const lock = await locks.acquire(name, { ttlMs: TTL_MS, waitTimeoutMs: WAIT_MS })
      inside()
      await lock.release()
    },
    async close() {
      await locks.close()
      await close()
    },
  }
}

/** Locks in another engine never connect to this database. */
const unused = holdfast('postgres://localhost/unused')

const RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"

export function redisImplementations(url: string): Implementation[] {
  const [mine, bare, other] = [new Redis(url), new Redis(url), new Redis(url)]
  const quit = (client: Redis) => async () => client.disconnect()
  bare.defineCommand('bareRelease', { numberOfKeys: 1, lua: RELEASE })
  const redlock = new Redlock([other], { retryCount: -1 })
  redlock.on('error', () => {})
  return [
    ours('holdfast', createLocks(unused, { engine: redisLocks(mine) }), quit(mine)),
    {
      system: 'SET NX, Lua release',
      waits: false,
      async hold(name, inside) {
        const value = randomUUID()
        if ((await bare.set(name, value, 'PX', TTL_MS, 'NX')) !== 'OK') throw new Error('not free')
        inside()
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
        inside()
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
    'create table bare_lease (name text primary key, epoch bigint not null, until_ms bigint not null) with (fillfactor = 50)',
  )
  await pool.query("insert into bare_lease select 'n' || i, 0, 0 from generate_series(0, 63) as i")
  const now = '(extract(epoch from clock_timestamp()) * 1000)::bigint'
  const take = {
    name: 'take',
    text: `update bare_lease set epoch = epoch + 1, until_ms = ${now} + ${TTL_MS} where name = $1 and until_ms <= ${now} returning epoch`,
  }
  const give = { name: 'give', text: 'update bare_lease set until_ms = 0 where name = $1 and epoch = $2' }
  return [
    ours('holdfast', createLocks(hf), hf.close),
    {
      system: 'two UPDATEs by hand',
      waits: false,
      async hold(name, inside) {
        const { rows } = await pool.query({ ...take, values: [name] })
        if (rows.length !== 1) throw new Error('not free')
        inside()
        await pool.query({ ...give, values: [name, rows[0].epoch] })
      },
      close: async () => {},
    },
    {
      system: 'advisory lock (no token, not durable)',
      waits: true,
      async hold(name, inside) {
        const client = await pool.connect()
        await client.query('select pg_advisory_lock(hashtext($1))', [name])
        inside()
        await client.query('select pg_advisory_unlock(hashtext($1))', [name])
        client.release()
      },
      close: async () => {},
    },
  ]
}

export function etcdImplementations(url: string): Implementation[] {
  const [mine, other] = [new Etcd3({ hosts: url }), new Etcd3({ hosts: url })]
  return [
    ours('holdfast', createLocks(unused, { engine: etcdLocks(mine) }), async () => mine.close()),
    {
      system: 'etcd3 lock()',
      waits: false,
      async hold(name, inside) {
        const lock = await other.lock(`bare/${name}`).ttl(30).acquire()
        inside()
        await lock.release()
      },
      close: async () => other.close(),
    },
  ]
}
