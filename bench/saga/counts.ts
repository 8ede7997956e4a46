/** Costs that repeat on a busy machine: bytes, buffers, statements and the database's processor time. */
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { createLocks } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { openPool } from '../lib/server.ts'
import { walBytes } from '../lib/wal-bytes.ts'

interface Count {
  readonly metric: string
  readonly unit: string
  readonly target?: { readonly name: string; readonly atMost: number }
  measure(url: string, scale: number): Promise<number>
}

export const COUNTS: readonly Count[] = [
  {
    metric: '3 steps, 64 at a time: WAL',
    unit: 'bytes a saga',
    measure: async (url, scale) => (await writeCost(url, scale)).wal,
  },
  {
    metric: '3 steps, 64 at a time: buffers',
    unit: 'a saga',
    measure: async (url, scale) => (await writeCost(url, scale)).buffers,
  },
  {
    metric: '300 waiters for a lock',
    unit: 'statements a grant',
    target: { name: 'lock.statementsPerGrant', atMost: 3 },
    measure: statementsPerGrant,
  },
  ...[50, 200].map((children) => ({
    metric: `${children} children`,
    unit: 'statements a child',
    target: { name: `saga.statementsPerChild${children}`, atMost: 25 },
    measure: (url: string) => statementsPerChild(url, children),
  })),
  {
    metric: '100,000 sleeping sagas',
    unit: '% of a database core',
    target: { name: 'saga.idleCpuPercent', atMost: 1 },
    measure: idleCpuPercent,
  },
]

async function withHoldfast<T>(
  url: string,
  work: (hf: ReturnType<typeof holdfast>, pool: pg.Pool) => Promise<T>,
): Promise<T> {
  const pool = openPool(url, 20)
  const hf = holdfast(pool)
  try {
    await hf.migrate()
    return await work(hf, pool)
  } finally {
    await hf.close()
    await pool.end()
  }
}

const times = (length: number, make: (i: number) => Promise<unknown>) =>
  Promise.all(Array.from({ length }, (_, i) => make(i)))

async function writeCost(url: string, scale: number): Promise<{ wal: number; buffers: number }> {
  const each = Math.ceil(100 * scale)
  const observer = openPool(url, 1)
  /** Connections report their buffers when they close. */
  const read = async () => {
    await sleep(500)
    const { rows } = await observer.query(
      'select (blks_hit + blks_read)::float8 as n from pg_stat_database where datname = current_database()',
    )
    return { wal: await walBytes(observer), buffers: rows[0].n as number }
  }
  await withHoldfast(url, async () => {})
  const before = await read()
  await withHoldfast(url, async (hf) => {
    const work = hf.saga('work', async (s) => {
      for (let i = 0; i < 3; i++) await s.step('step', () => i)
    })
    await hf.worker([work]).start()
    await times(64, async (client) => {
      for (let n = 0; n < each; n++)
        await work.run(undefined, { id: `${performance.timeOrigin}-${client}-${n}` })
    })
  })
  const after = await read()
  await observer.end()
  return {
    wal: (after.wal - before.wal) / (64 * each),
    buffers: (after.buffers - before.buffers) / (64 * each),
  }
}

async function countStatements(work: () => Promise<unknown>): Promise<number> {
  const { query } = pg.Client.prototype
  let count = 0
  pg.Client.prototype.query = function (this: pg.Client, ...given: never[]) {
    count += 1
    return Reflect.apply(query, this, given)
  }
  try {
    await work()
    return count
  } finally {
    pg.Client.prototype.query = query
  }
}

function statementsPerGrant(url: string): Promise<number> {
  return withHoldfast(url, async (hf) => {
    const locks = createLocks(hf)
    return (await countStatements(() => times(300, () => locks.withLock('sku:1', () => sleep(5))))) / 300
  })
}

/** The children end one after the other, so that no two ends share a statement. */
function statementsPerChild(url: string, children: number): Promise<number> {
  return withHoldfast(url, async (hf) => {
    const item = hf.saga('item', (s, i: number) => s.step('work', () => sleep(i * 100)))
    const batch = hf.saga('batch', (s) => times(children, (i) => s.child('item', item, i)))
    await hf.worker([batch, item], { concurrency: 300 }).start()
    return (await countStatements(() => batch.run(undefined))) / children
  })
}

/** Reads the processor time of the database's processes, so it needs Linux and a server on this machine. */
function idleCpuPercent(url: string, scale: number): Promise<number> {
  return withHoldfast(url, async (hf, pool) => {
    const reminder = hf.saga('reminder', async () => {})
    await pool.query(`insert into holdfast.holdfast_work (id, incarnation, name, phase, started_at_ms, due_at_ms)
      select i, i, 'reminder', 'forward', now_ms, now_ms + 86400000
      from generate_series(1, 100000) as i, (select extract(epoch from now()) * 1000 as now_ms) as clock`)
    await pool.query('vacuum analyze')
    await hf.worker([reminder]).start()
    await sleep(12_000) // the polls slow down, and spare connections close
    const usedNs = async (): Promise<Map<number, number>> => {
      const { rows } = await pool.query(
        "select pid from pg_stat_activity where datname = current_database() and backend_type = 'client backend'",
      )
      return new Map(
        rows.map(({ pid }) => [pid, Number.parseFloat(readFileSync(`/proc/${pid}/schedstat`, 'utf8'))]),
      )
    }
    const [before, durationMs] = [await usedNs(), 10_000 * scale]
    await sleep(durationMs)
    const totalNs = [...(await usedNs())].reduce((sum, [pid, ns]) => sum + ns - (before.get(pid) ?? 0), 0)
    return totalNs / 10_000 / durationMs
  })
}
