/** Python's test_refused_writes.py checks the same errors. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { root } from '#support/checkout'
import { freshHoldfast } from '#support/fresh-holdfast'
import { isRetriable } from '../../../src/core/errors/errors.ts'
import { isReadOnly, refusesWrites } from '../../../src/store/engine/server-refusal.ts'

const ERRORS: { sqlstate: string; message: string; means: string }[] = JSON.parse(
  readFileSync(join(root, 'test/contracts/outage-errors.json'), 'utf8'),
)

function meaningOf(error: Error & { code?: string }): string {
  if (refusesWrites(error)) return isReadOnly(error.cause) ? 'read-only' : 'full'
  if (isRetriable(error)) return 'conflict'
  return error.code === 'STORE_UNAVAILABLE' ? 'outage' : 'failure'
}

it('agrees with Python on which errors mean an outage', async () => {
  await using shop = await freshHoldfast('postgres')
  for (const { sqlstate, message, means } of ERRORS) {
    const raise = `do $$ begin raise '${message}' using errcode = '${sqlstate}'; end $$`
    const failed = shop.hf.transaction((tx) => tx.execute(raise), { retry: { maxAttempts: 1 } })
    expect.soft(await failed.catch(meaningOf), message).toBe(means)
  }
})
