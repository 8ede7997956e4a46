/**
 * Runs each long-running path thousands of times, and counts the objects that survive garbage collection.
 * @module-tag slow
 */
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { startFixture } from '#support/process'
import { describeWith, natsServer } from '#support/servers'
import type { PathName } from './paths.ts'

/** A leak keeps at least one object for each call. The margin is for buffers and timers, whose number varies. */
const SURVIVORS_PER_CALL_MAX = 0.25

async function survivorsPerCall(path: PathName, address = 'sqlite::memory:', calls = 1_600): Promise<number> {
  const child = startFixture<number>(new URL('count-survivors.ts', import.meta.url), {
    args: [path, address, String(calls)],
  })
  expect(await child.exited, child.stderr()).toMatchObject({ code: 0 })
  return child.lines[0] as number
}

it.each<PathName>([
  'a direct broker',
  'a consumer of the default queue',
  'locks',
  'jobs',
  'replica exchanges',
  'transactions',
])('keeps nothing in memory for %s', async (path) => {
  expect(await survivorsPerCall(path)).toBeLessThan(SURVIVORS_PER_CALL_MAX)
})

// Through its async context, a pooled connection keeps the saga that opened it, which is about 200 objects. The
// number of connections is limited, but varies, so this path needs a wider margin.
it('keeps no finished sagas in memory for HTTP and Thrift steps', async () => {
  expect(await survivorsPerCall('HTTP and Thrift steps in branches')).toBeLessThan(10)
})

it('keeps nothing in memory for transactions on PostgreSQL', async () => {
  await using database = await freshDatabase()
  expect(await survivorsPerCall('transactions', database.url)).toBeLessThan(SURVIVORS_PER_CALL_MAX)
})

it('keeps nothing in memory for the events and locks of serve', async () => {
  const folder = tempFolder('leaks')
  onTestFinished(() => folder.remove())
  expect(await survivorsPerCall('serve', folder.path)).toBeLessThan(SURVIVORS_PER_CALL_MAX)
})

describeWith(await natsServer(), 'with NATS', (url) => {
  it('keeps nothing in memory for a relay and its consumer', async () => {
    // On this path, the count varies by several hundred objects between runs, so it needs a larger sample.
    const survivors = await survivorsPerCall('a relay and its consumer', url, 6_400)
    expect(survivors).toBeLessThan(SURVIVORS_PER_CALL_MAX)
  })
})
