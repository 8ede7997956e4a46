import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { tempFolder } from '../../../../../test/support/files.ts'
import { freshPool } from '../../../../../test/support/postgres.ts'
import { openSqlite } from '../../../../../test/support/sqlite.ts'
import { until } from '../../../../../test/support/wait.ts'
import { failpoints, type ManualClock, manualClock } from '../../../src/api/testing/index.ts'
import type { HoldfastError } from '../../../src/core/errors/errors.ts'
import type { StoreOptions } from '../../../src/store/create-store.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { postgres } from '../../../src/store/postgres/postgres-store.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import { sqlite } from '../../../src/store/sqlite/sqlite-store.ts'
import type { Store } from '../../../src/store/store.ts'
import { storeTables } from '../../../src/store/transaction/commit-marker-tables.ts'

const DAY_MS = 86_400_000

interface Opened {
  make(options: StoreOptions): Store
  close(): Promise<void>
}

const stores: Record<string, () => Promise<Opened>> = {
  async sqlite() {
    const folder = tempFolder('commit-marker')
    const made: Store[] = []
    return {
      make(options) {
        const store = sqlite({ open: () => openSqlite(folder.file('w.db'), 'libsql') as never, ...options })
        made.push(store)
        return store
      },
      async close() {
        for (const store of made) await store.close()
        folder.remove()
      },
    }
  },
  async postgres() {
    const database = await freshPool({ max: 4 })
    return { make: (options) => postgres(database.pool, options), close: () => database.drop() }
  },
}

describe.each(Object.entries(stores))('commit markers on %s', (_, open) => {
  let opened: Opened
  let clock: ManualClock
  let store: Store
  beforeEach(async () => {
    opened = await open()
    clock = manualClock()
    store = opened.make({ clock, commitMarkerRetentionMs: DAY_MS })
    await migrate(store, [storeTables])
  })
  afterEach(async () => {
    failpoints.reset()
    await opened.close()
  })
  const write = () => store.transaction((tx) => tx.query(sql`select 1 as one`), { commitMarker: true })
  const count = async () =>
    Number(
      (await store.query<{ n: number }>(sql`select count(*) as n from ${store.table('commit_marker')}`))[0]
        ?.n,
    )

  it('logs a warning if old commit markers cannot be deleted', async () => {
    const lines: string[] = []
    const warn = (message: string) => lines.push(message)
    store = opened.make({ clock, commitMarkerRetentionMs: DAY_MS, log: { warn, error: warn } })
    await write()
    await clock.advance(DAY_MS * 2)
    failpoints.arm('store.commit.before', () => Promise.reject(new Error('disk full')), { skip: 1 })
    await write()
    await expect.poll(() => lines).toEqual(['could not delete old commit markers; retrying later'])
  })

  it('prunes only expired commit markers after a later transaction', async () => {
    await write()
    await clock.advance(DAY_MS / 2)
    await write()
    expect(await count()).toBe(2)
    await clock.advance(DAY_MS / 2 + 1)
    await write()
    await until(async () => (await count()) === 2, { what: 'the oldest of three to be removed' })
    await clock.advance(DAY_MS / 2)
    await write()
    await until(async () => (await count()) === 2, { what: 'the next one to be removed' })
  })

  it('prunes more commit markers than fit in one batch', async () => {
    const rows = Array.from({ length: 2_500 }, (_, i) => [`w${i}`, 'applied', clock.now() - 2 * DAY_MS])
    const columns = [
      { name: 'id', type: 'text' },
      { name: 'decision', type: 'text' },
      { name: 'decided_at_ms', type: 'bigint' },
    ] as const
    for (let i = 0; i < rows.length; i += 500)
      await store.execute(
        store.dialect.insertRows(store.table('commit_marker'), columns, rows.slice(i, i + 500) as never),
      )
    await write()
    await clock.advance(DAY_MS / 20 + 600_000)
    await write()
    await until(async () => (await count()) === 2, { what: '2 500 old ones to be removed' })
  })

  it('resolves an unknown outcome only within half of the window', async () => {
    failpoints.arm('store.commit.after', () => {
      throw new Error('the answer is lost')
    })
    const error = await write().catch((e) => e as HoldfastError<'COMMIT_UNKNOWN'>)
    failpoints.reset()
    expect(error).toMatchObject({ code: 'COMMIT_UNKNOWN', details: { atMs: clock.now() } })
    expect(await store.resolve(error as HoldfastError<'COMMIT_UNKNOWN'>)).toBe('applied')
    await clock.advance(DAY_MS / 2 + 1)
    await expect(store.resolve(error as HoldfastError<'COMMIT_UNKNOWN'>)).rejects.toMatchObject({
      code: 'COMMIT_MARKER_EXPIRED',
      outcome: 'unknown',
    })
  })

  it('rejects an invalid commitMarkerRetentionMs', () => {
    for (const commitMarkerRetentionMs of [0, -1, Number.NaN, '7d' as never])
      expect(() => opened.make({ commitMarkerRetentionMs })).toThrow(/commitMarkerRetentionMs/)
  })
})
