import { HoldfastError } from 'holdfast'
import { expect, it, onTestFinished, vi } from 'vitest'
import { prepareTables } from '../../../examples/food-delivery/shared/prepare.ts'

it('keeps retrying an unavailable database, and warns every 30 seconds', async () => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  let failure: Error = new HoldfastError('STORE_UNAVAILABLE', { reason: 'ECONNREFUSED' })
  const ended = prepareTables({ migrate: () => Promise.reject(failure) }).catch((error: unknown) => error)
  await vi.advanceTimersByTimeAsync(70_000)
  failure = new HoldfastError('STORE_CLOSED', undefined)
  await vi.advanceTimersByTimeAsync(1_000)
  expect(await ended).toMatchObject({ code: 'STORE_CLOSED' })
  expect(warn).toHaveBeenCalledTimes(3)
})
