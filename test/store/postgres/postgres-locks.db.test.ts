import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import { startFixture } from '#support/process'
import { postgres } from '#support/store-engines'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import type { LockStrength } from '../../../src/store/sql/dialect.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { BegunTransaction, Store } from '../../../src/store/store.ts'

let database: FreshPool
let store: Store
beforeAll(async () => {
  database = await freshPool({ max: 20 })
  store = postgres(database.pool)
  await store.execute('create table job (id int primary key, state text not null)')
})
afterAll(() => database.drop())
beforeEach(async () => {
  await store.execute('truncate job')
  await store.execute(`insert into job select i, 'ready' from generate_series(1, 6) i`)
})

/** Locks the rows in a new transaction. Returns a function that releases them. */
async function hold(
  where: Parameters<BegunTransaction['lockRows']>[1],
  strength: LockStrength = 'update',
): Promise<() => Promise<void>> {
  let release!: () => void
  const end = new Promise<void>((resolve) => {
    release = resolve
  })
  let taken!: () => void
  const locked = new Promise<void>((resolve) => {
    taken = resolve
  })
  const done = store.transaction(async (tx) => {
    await tx.lockRows('job', where, { strength })
    taken()
    await end
  })
  await Promise.race([locked, done])
  return () => {
    release()
    return done
  }
}

const waiting = async (): Promise<number> => {
  const { rows } = await database.pool.query(
    `select count(*)::int as n from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'`,
  )
  return rows[0].n
}

const STRENGTHS: readonly LockStrength[] = ['update', 'no-key-update', 'share', 'key-share']
/**
 * Returns whether two transactions can hold these locks on the same row. Source: the table "Conflicting
 * Row-Level Locks" in the PostgreSQL manual.
 */
const compatible = (held: LockStrength, wanted: LockStrength): boolean => {
  const [weaker, stronger] = [held, wanted].sort((x, y) => STRENGTHS.indexOf(y) - STRENGTHS.indexOf(x))
  if (weaker === 'key-share') return stronger !== 'update'
  return weaker === 'share' && stronger === 'share'
}

describe('row locks of PostgreSQL', () => {
  it.each(STRENGTHS.flatMap((held) => STRENGTHS.map((wanted) => [held, wanted] as const)))(
    'honors each `wait` option if a row is locked with the strength %s and requested with %s',
    async (held, wanted) => {
      const release = await hold({ id: 1 }, held)
      const free = compatible(held, wanted)
      try {
        const nowait = store.transaction((tx) =>
          tx.lockRows('job', { id: 1 }, { strength: wanted, wait: 'nowait' }),
        )
        if (free) expect(await nowait).toHaveLength(1)
        else await expect(nowait).rejects.toMatchObject({ code: 'ROW_LOCKED' })

        const skip = await store.transaction((tx) =>
          tx.lockRows('job', { id: 1 }, { strength: wanted, wait: 'skip-locked' }),
        )
        expect(skip).toHaveLength(free ? 1 : 0)

        const bounded = store.transaction((tx) =>
          tx.lockRows(
            'job',
            { id: 1 },
            { strength: wanted, wait: { waitTimeoutMs: free ? LONG_WAIT_MS : 30 } },
          ),
        )
        if (free) expect(await bounded).toHaveLength(1)
        else
          await expect(bounded).rejects.toMatchObject({
            code: 'LOCK_TIMEOUT',
            details: { waitTimeoutMs: 30 },
          })

        const block = store.transaction((tx) => tx.lockRows('job', { id: 1 }, { strength: wanted }))
        if (!free) {
          await until(async () => (await waiting()) > 0, { what: 'the blocked lock' })
          await release()
        }
        expect(await block).toHaveLength(1)
      } finally {
        await release()
      }
    },
  )

  it('applies waitTimeoutMs to the whole statement, not to each row', async () => {
    const release = await Promise.all([1, 2, 3, 4].map((id) => hold({ id })))
    // Release the rows one by one, so that the wait for each row is shorter than waitTimeoutMs.
    const failed = store.transaction((tx) =>
      tx.lockRows('job', sql`id <= ${4}`, { orderBy: ['id'], wait: { waitTimeoutMs: 400 } }),
    )
    const outcome = failed.then(
      () => 'locked',
      (error) => error.code,
    )
    let hasEnded = false
    void outcome.then(() => (hasEnded = true))
    const leaving = (async () => {
      await until(async () => hasEnded || (await waiting()) > 0)
      const startMs = performance.now()
      for (const [i, leave] of release.entries()) {
        await until(() => performance.now() - startMs > 250 * (i + 1))
        await leave()
      }
    })()
    expect(await outcome).toBe('LOCK_TIMEOUT')
    await leaving
  })

  it('restores statement_timeout after a lock with waitTimeoutMs', async () => {
    await store.transaction(async (tx) => {
      await tx.query("set local statement_timeout = '7s'")
      await tx.lockRows('job', { id: 1 }, { wait: { waitTimeoutMs: LONG_WAIT_MS } })
      expect(await tx.query('show statement_timeout')).toEqual([{ statement_timeout: '7s' }])
    })
    expect(await store.query('show statement_timeout')).toEqual([{ statement_timeout: '0' }])
  })

  it('keeps the outer transaction usable after a lock times out in a nested transaction', async () => {
    const release = await hold({ id: 1 })
    await store.transaction(async (tx) => {
      const refused = tx.transaction((inner) =>
        inner.lockRows('job', { id: 1 }, { wait: { waitTimeoutMs: 20 } }),
      )
      await expect(refused).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' })
      expect(await tx.query('show statement_timeout')).toEqual([{ statement_timeout: '0' }])
      await tx.execute(`update job set state = 'done' where id = 2`)
    })
    await release()
    expect(await store.query(`select id from job where state = 'done'`)).toEqual([{ id: 2 }])
  })

  it('skip-locked hands each job of a queue to one worker', async () => {
    const taken: number[] = []
    const work = async (): Promise<void> => {
      for (;;) {
        const got = await store.transaction(async (tx) => {
          const [job] = await tx.lockRows(
            'job',
            { state: 'ready' },
            { wait: 'skip-locked', orderBy: ['id'], limit: 1 },
          )
          if (job === undefined) return undefined
          await tx.execute(sql`update job set state = 'done' where id = ${Number(job.id)}`)
          return Number(job.id)
        })
        if (got === undefined) return
        taken.push(got)
      }
    }
    await Promise.all([work(), work(), work()])
    expect(taken.sort()).toEqual([1, 2, 3, 4, 5, 6])
  })

  it('releases locks immediately if the callback throws while a statement is blocked', async () => {
    const release = await hold({ id: 1 })
    const failed = store.transaction(async (tx) => {
      await tx.lockRows('job', { id: 2 })
      const stuck = tx.lockRows('job', { id: 1 })
      await until(async () => (await waiting()) > 0)
      stuck.catch(() => {})
      throw new Error('mine')
    })
    await expect(failed).rejects.toThrow('mine')
    expect(await store.transaction((tx) => tx.lockRows('job', { id: 2 }, { wait: 'nowait' }))).toHaveLength(1)
    expect(await waiting()).toBe(0)
    await release()
  })

  it('releases locks immediately on timeout while a nested statement is blocked', async () => {
    const release = await hold({ id: 1 })
    const failed = store.transaction(
      async (tx) => {
        await tx.lockRows('job', { id: 2 })
        await tx.transaction((inner) => inner.lockRows('job', { id: 1 }))
      },
      { timeoutMs: 300 },
    )
    await expect(failed).rejects.toMatchObject({ code: 'TRANSACTION_TIMEOUT' })
    expect(await store.transaction((tx) => tx.lockRows('job', { id: 2 }, { wait: 'nowait' }))).toHaveLength(1)
    expect(await waiting()).toBe(0)
    await release()
  })

  it('does not apply waitTimeoutMs to a concurrent statement, and keeps the call order', async () => {
    const order = await store.transaction(async (tx) => {
      const done: string[] = []
      await Promise.all([
        tx
          .lockRows('job', { id: 1 }, { wait: { waitTimeoutMs: LONG_WAIT_MS } })
          .then(() => done.push('lock')),
        tx.query('show statement_timeout').then(([row]) => done.push(`limit ${row?.statement_timeout}`)),
      ])
      return done
    })
    expect(order).toEqual(['lock', 'limit 0'])
  })

  it('retries the transaction that the server aborts to break a deadlock', async () => {
    const attempts: number[] = []
    const cross = (first: number, second: number, gate: () => Promise<void>) =>
      store.transaction(async (tx, attempt) => {
        attempts.push(attempt)
        await tx.lockRows('job', { id: first })
        if (attempt === 1) await gate()
        await tx.lockRows('job', { id: second })
      })
    let arrived = 0
    const both = async (): Promise<void> => {
      arrived++
      await until(() => arrived === 2)
    }
    await Promise.all([cross(1, 2, both), cross(2, 1, both)])
    expect(attempts.sort()).toEqual([1, 1, 2])
  })

  it('releases the locks of a killed process', async () => {
    const child = startFixture(new URL('../fixtures/lock-holder.ts', import.meta.url), {
      args: [database.url],
    })
    await child.line((line) => line.locked === true)
    await expect(
      store.transaction((tx) => tx.lockRows('job', { id: 1 }, { wait: 'nowait' })),
    ).rejects.toMatchObject({ code: 'ROW_LOCKED' })
    await child.kill('SIGKILL')
    expect(
      await store.transaction((tx) =>
        tx.lockRows('job', { id: 1 }, { wait: { waitTimeoutMs: LONG_WAIT_MS } }),
      ),
    ).toHaveLength(1)
  })
})
