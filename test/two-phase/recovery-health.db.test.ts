import { expect, it, vi } from 'vitest'
import { startRecovery, twoPhaseOn } from '#support/on-store'
import { freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { freshStore } from '#support/stores'
import { until } from '#support/wait'
import { migrations } from '../../src/migrations/index.ts'
import { migrate } from '../../src/store/migrations/migration-runner.ts'

it('reports a participant that recovery cannot reach', async () => {
  await using opened = await freshStore('postgres')
  await using other = await freshPool()
  await migrate(postgres(other.pool), migrations)
  let isUp = false
  const bank = postgres({ connect: () => (isUp ? other.pool.connect() : Promise.reject(new Error('down'))) })
  const warn = vi.fn()
  const twoPhase = twoPhaseOn(opened.store, { participants: { bank }, log: { warn, error: warn } })
  await using recovery = startRecovery(twoPhase, { intervalMs: 50 })
  await recovery.ready
  expect(recovery.health()).toMatchObject({ state: 'waiting', lastError: expect.stringContaining('bank') })
  expect(warn).toHaveBeenCalledOnce()
  isUp = true
  await until(() => recovery.health().state === 'working')
})
