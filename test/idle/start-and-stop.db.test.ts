import pg from 'pg'
import { expect, it, vi } from 'vitest'
import { freshHoldfast } from '../support/fresh-holdfast.ts'

it('takes over and releases the partitions of a saga together', async () => {
  await using database = await freshHoldfast('postgres')
  using query = vi.spyOn(pg.Client.prototype, 'query')
  const worker = database.hf.worker([database.hf.saga('job', async () => {})])
  await worker.start()
  await worker.stop()
  const texts = query.mock.calls.map(([sent]) => (sent as { text?: string }).text ?? '')
  // A saga has 20 partitions.
  for (const part of ['set until_ms = 0', 'due_at_ms <= started_at_ms']) {
    const { length } = texts.filter((text) => text.includes(part))
    expect(length, part).toBeGreaterThan(0)
    expect(length, part).toBeLessThan(10)
  }
})
