/**
 * One search at a time, since a search replaces the globals and the driver of its process and its set-up changes the rows
 * that another search of the same database reads. Further searches wait for their turn.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { HoldfastError } from '../core/index.ts'
import type { RawClient } from './intercept-pg.ts'
import { currentTask } from './task.ts'
import { realNow } from './virtual.ts'

/** The end of the last search that was begun. Two copies of the package patch the same globals. */
const LAST = Symbol.for('holdfast.race.last')
const shared = globalThis as { [LAST]?: Promise<unknown> }

/** How long a search in another process is waited for before its state is asked again. */
const POLL_MS = 50

/**
 * Runs `search` once all earlier ones in this process have ended.
 *
 * @throws SearchBusyError if they have not ended after `waitMs`
 */
export async function inTurn<T>(race: string, waitMs: number, search: () => Promise<T>): Promise<T> {
  if (currentTask.getStore() !== undefined)
    throw new HoldfastError('CONFIG_INVALID', {
      subject: `race "${race}"`,
      problems: ['a task cannot search a race itself'],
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
 * Waits until no other process searches on this database, and keeps others out until the connection ends.
 *
 * @throws SearchBusyError after `waitMs`
 */
export async function claimDatabase(race: string, control: RawClient, waitMs: number): Promise<void> {
  for (const began = realNow(); ; ) {
    const { rows } = await control.query(
      `select pg_catalog.pg_try_advisory_lock(pg_catalog.hashtext('holdfast race')) as free, pg_catalog.current_database() as name`,
    )
    if (rows[0].free === true) return
    if (realNow() - began > waitMs)
      throw new HoldfastError('RACE_BUSY', {
        reason: `race "${race}" was not searched: another process has searched on the database "${rows[0].name}" for longer than ${waitMs} ms; run such test files one after the other, or give each a database`,
      })
    await delay(POLL_MS)
  }
}
