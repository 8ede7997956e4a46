/** A worker freezes permanently, as when its machine is lost. PostgreSQL and the leases have their default settings. */
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, it } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { startFixture } from '#support/process'
import { until } from '#support/wait'
import { busyShop } from './busy-shop.ts'

type Case = readonly [library: string, failpoint: string, skip: number]

/** At these points, the worker holds a lock that other work needs. */
const WITH_LOCKS: Case[] = [
  ['pg', 'work.picked', 1],
  ['pg', 'inbox.handle.worked', 0],
  ['kysely', 'work.step.recorded', 0],
]
const OTHERS: Case[] = [
  ...`lease.keeper.acquired work.takeover work.claimed work.events work.journal.before work.journal.after work.step.before work.step.after
    work.step.recorded work.compensated work.turn outbox.publish.flushed queue.move.before queue.move.after inbox.handle.begun
    inbox.handle.recorded inbox.consume.committed inbox.consume.acked`
    .split(/\s+/)
    .map((failpoint): Case => ['pg', failpoint, 0]),
  ...[2, 5, 9, 14].flatMap((skip): Case[] => [
    ['pg', 'store.commit.before', skip],
    ['kysely', 'store.commit.before', skip],
  ]),
  ['pg', 'store.commit.after', 3],
  ['kysely', 'inbox.handle.worked', 0],
]
/** The lease lasts 10 s. The rest is a margin for a busy machine. */
const TAKEOVER_MS = 40_000

describe.concurrent('after a worker has frozen', () => {
  it.for(process.env.HOLDFAST_TEST_SHORT ? WITH_LOCKS : [...WITH_LOCKS, ...OTHERS])(
    'another worker finishes all work (library: %s, failpoint: %s, skipped hits: %i)',
    { timeout: 120_000 },
    async ([library, failpoint, skip], { expect }) => {
      const { url, drop } = await freshDatabase('migrated')
      const shop = busyShop(url, library)
      await shop.pool.query('create table effect (what text)')
      const effects = async () =>
        (await shop.pool.query('select what from effect')).rows.map(({ what }) => what as string)
      const frozen = startFixture<string>(new URL('busy-shop-process.ts', import.meta.url), {
        args: [url, library, failpoint, String(skip)],
        isKilledByCaller: true,
      })
      try {
        await frozen.line(() => true, { deadlineMs: 60_000 })
        const expected: string[] = []
        for (let n = 0; !frozen.lines.includes('frozen'); n++) {
          expect(n, 'orders before the failpoint was reached').toBeLessThan(100)
          expected.push(...(await shop.order(n)))
          await sleep(200)
        }
        const ticks = (await effects()).filter((what) => what === 'tick').length
        const finish = async () => {
          await shop.worker.start()
          for (let n = 100; n < 104; n++) expected.push(...(await shop.order(n)))
        }
        const finished = finish().then(
          () => true,
          (error: unknown) => error,
        )
        const isDone = async () => {
          const all = await effects()
          return (
            (await Promise.race([finished, false])) &&
            all.filter((what) => what === 'tick').length > ticks + 1 &&
            expected.every((what) => all.includes(what))
          )
        }
        await until(isDone, { deadlineMs: TAKEOVER_MS, intervalMs: 200, what: 'all work' })
        expect(await finished).toBe(true)
        expect((await effects()).filter((what) => what !== 'tick').sort()).toEqual(expected.sort())
      } finally {
        await frozen.kill('SIGKILL')
        await shop.close()
        await shop.pool.end()
        await drop()
      }
    },
  )
})
