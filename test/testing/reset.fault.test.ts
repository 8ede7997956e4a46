import { basename } from 'node:path'
import { reset } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { startFixture } from '#support/process'
import { storeKinds } from '#support/stores'

it.each(storeKinds)('reset names the way out if a test was killed after advance, on %s', async (kind) => {
  await using fresh = await freshHoldfast(kind)
  const earlier = startFixture(new URL('advanced-worker.ts', import.meta.url), { args: [fresh.url] })
  await earlier.line(({ event }) => event === 'advanced')
  await earlier.kill()

  const name = { database: basename(fresh.url) }
  const error = await reset(fresh.hf, name).catch((thrown) => thrown)
  const [statement] = /delete from \S+/.exec(error.message) ?? expect.unreachable(error.message)
  await fresh.query(statement)
  await reset(fresh.hf, name)
})
