/** Allows one search at a time per process, because a search patches the globals and the driver. */
import { setTimeout as delay } from 'node:timers/promises'
import { HoldfastError } from 'holdfast/internal'
import { currentTask } from '../scheduler/task.ts'

/** `globalThis[LAST]` resolves when all queued searches have ended. All copies of this package share it. */
const LAST = Symbol.for('holdfast.race.last')
const shared = globalThis as { [LAST]?: Promise<unknown> }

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
