/**
 * Allows one search at a time per process and per database. A search patches the globals and the driver of
 * its process, and its `setup` changes rows that another search would read.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { HoldfastError } from 'holdfast/internal'
import type { RawClient } from '../postgres/intercept-pg.ts'
import { realNow } from '../sandbox/virtual-globals.ts'
import { currentTask } from '../scheduler/task.ts'

/** `globalThis[LAST]` resolves when all queued searches have ended. All copies of this package share it. */
const LAST = Symbol.for('holdfast.race.last')
const shared = globalThis as { [LAST]?: Promise<unknown> }

/** The interval between attempts to lock the database. */
const POLL_MS = 50

/**
 * Runs `search` after all earlier searches in this process have ended.
 *
 * @throws RACE_BUSY if they have not ended after `waitMs`
 */
export async function afterEarlierSearches<T>(
  race: string,
  waitMs: number,
  search: () => Promise<T>,
): Promise<T> {
  if (currentTask.getStore() !== undefined)
    throw new HoldfastError('CONFIG_INVALID', {
      subject: `race "${race}"`,
      problems: ['a search cannot be started from inside a task'],
    })
  const before = shared[LAST]
  let end = (): void => {}
  const own = new Promise<void>((resolve) => {
    end = resolve
  })
  shared[LAST] = Promise.all([before, own])
  try {
    if (before !== undefined && !(await endsWithin(before, waitMs)))
      throw new HoldfastError('RACE_BUSY', {
        reason: `race "${race}" was not searched: another search in this process took longer than ${waitMs} ms`,
      })
    return await search()
  } finally {
    end()
  }
}

async function endsWithin(search: Promise<unknown>, waitMs: number): Promise<boolean> {
  const controller = new AbortController()
  const late = delay(waitMs, false, { signal: controller.signal }).catch(() => false)
  try {
    return await Promise.race([search.then(() => true), late])
  } finally {
    controller.abort()
  }
}

/**
 * Acquires an advisory lock that excludes other searches from this database until `control` is closed.
 *
 * @throws RACE_BUSY if the lock is not free within `waitMs`
 */
export async function claimDatabase(race: string, control: RawClient, waitMs: number): Promise<void> {
  for (const began = realNow(); ; ) {
    const { rows } = await control.query(
      `select pg_catalog.pg_try_advisory_lock(pg_catalog.hashtext('holdfast race')) as free, pg_catalog.current_database() as name`,
    )
    if (rows[0].free === true) return
    if (realNow() - began > waitMs)
      throw new HoldfastError('RACE_BUSY', {
        reason: `race "${race}" was not searched: another process has been running a search on the database "${rows[0].name}" for longer than ${waitMs} ms; run such test files one after the other, or give each file its own database`,
      })
    await delay(POLL_MS)
  }
}
