import { expect, it, onTestFinished, vi } from 'vitest'
import { prepareTables } from '../../examples/food-delivery/shared/prepare.ts'
import { allTables } from '../../packages/holdfast/src/admin/tables/index.ts'
import { postgres } from '../../packages/holdfast/src/store/postgres/index.ts'
import { ManualClock } from '../../packages/holdfast/test/primitives/worker/manual-clock.ts'

it('keeps retrying an unavailable database, and warns every 30 seconds', async () => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  const clock = new ManualClock()
  const store = postgres({ connect: () => Promise.reject(new Error('ECONNREFUSED')) }, { clock })
  const ended = prepareTables(store, allTables).catch((error: unknown) => error)
  await clock.pass(70_000)
  await store.close()
  await clock.pass(1_000)
  expect(await ended).toMatchObject({ code: 'STORE_CLOSED' })
  expect(warn).toHaveBeenCalledTimes(3)
})
