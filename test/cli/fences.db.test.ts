import { expect, it } from 'vitest'
import { fence } from '#support/on-store'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import { holdfast } from './run.ts'

it.each(inThisRun(storeKinds))('lists and resets a fencing token that is too high, on %s', async (kind) => {
  await using opened = await freshStore(kind)
  const fences = (...argv: string[]) =>
    holdfast(['fences', ...argv, '--store', kind === 'sqlite' ? `sqlite:${opened.at}` : opened.at])
  const present = (resource: string, token: bigint) =>
    opened.store.transaction((tx) => fence(tx, { resource, token, holder: 'h' }))
  expect(await fences('list')).toMatchObject({ code: 0, out: 'no fences\n' })
  await present('other', 99n)
  await present('pay', 2n ** 63n - 1n)
  const tooHigh = { resource: 'pay', token: '9223372036854775807', holder: 'h' }
  expect((await fences('list', '--limit', '1', '--json')).json()).toEqual({ fences: [tooHigh], more: true })

  expect((await fences('reset', 'pay', '--dry-run', '--json')).json()).toEqual({
    fence: tooHigh,
    dryRun: true,
  })
  await expect(present('pay', 5n)).rejects.toThrow('holdfast fences reset')

  expect(await fences('reset', 'pay')).toMatchObject({ code: 0, out: expect.stringContaining(tooHigh.token) })
  expect(await fences('reset', 'pay')).toMatchObject({
    code: 1,
    err: expect.stringContaining('does not exist'),
  })
  await present('pay', 5n)
  for (const resource of ['pay', 'other'])
    await expect(present(resource, 4n)).rejects.toMatchObject({ code: 'STALE_FENCE' })
})
