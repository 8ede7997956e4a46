import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { type Fixture, startFixture } from '#support/process'
import { until } from '#support/wait'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import { freshShop } from '../messages/shop.ts'
import { versionedShop } from './versioned-shop.ts'

it('deploys, rolls back and deploys again under load, with a rename as the only manual step', async () => {
  const { url, hf, effects } = await freshShop('postgres')
  const [admin, web] = [createAdmin(hf), versionedShop(url, 1)]
  const ids: string[] = []
  let isLoading = true
  const load = (async () => {
    for (; isLoading; await sleep(250)) {
      // The backlog is bounded, so that a slow machine does not fall behind permanently.
      const count = Math.min(
        10,
        30 - ids.length + (await effects()).filter((what) => what.startsWith('charge')).length,
      )
      const more = Array.from({ length: count }, (_, i) => String(ids.length + i))
      ids.push(...more)
      await Promise.all(more.map((id) => web.checkout.start(web.hf, id)))
    }
  })()
  onTestFinished(() => {
    isLoading = false
    return load.finally(() => web.hf.close())
  })
  const all = async (what: string) =>
    (await effects()).flatMap((effect) => effect.split(`${what} `).slice(1)).sort()
  const slowly = { intervalMs: 200 }
  const fleet: Fixture<unknown>[] = []

  async function deploy(version: number): Promise<void> {
    let fromMs = Infinity
    const ticks = async () => (await all('tick')).map(Number).filter((ms) => ms > fromMs)
    for (let replica = 0; replica < 2; replica++) {
      const started = startFixture(new URL('versioned-shop-process.ts', import.meta.url), {
        args: [url, String(version)],
      })
      await started.line(() => true)
      fromMs = Math.min(fromMs, Date.now())
      await until(async () => (await ticks()).length > replica, {
        ...slowly,
        what: `a tick of version ${version}`,
      })
      if (fleet.push(started) > 2) expect(await fleet.shift()?.kill('SIGTERM')).toMatchObject({ code: 0 })
    }
    expect(new Set((await ticks()).map((ms) => (ms / 1_000) % 2))).toEqual(new Set([version % 2]))
  }

  await deploy(1)
  await admin.run({ action: 'consumers.rename', filter: { name: 'points' }, to: 'loyalty' }, { actor: 'ada' })
  await deploy(2)
  // Keep one version 2 order waiting across the rollback, so that at least one journal does not match version
  // 1.
  ids.push('preorder')
  const preorder = await web.checkout.start(web.hf, 'preorder')
  await until(async () => (await all('check')).includes('preorder'), slowly)
  await deploy(1)
  await preorder.signal('in stock')
  await until(async () => (await admin.work({ filter: { waitsFor: 'code' } }))?.items.length, {
    ...slowly,
    what: 'a mismatch',
  })
  await deploy(2)
  isLoading = false
  await load

  for (const what of ['ship', 'points', 'charge']) {
    await until(async () => (await all(what)).length >= ids.length, { ...slowly, what })
    expect(await all(what)).toEqual(ids.toSorted())
  }
  const found = await effects()
  expect(new Set(found).size).toBe(found.length)
  expect(await all('check')).not.toEqual([])
  expect((await admin.failures())?.groups).toEqual([])
  expect((await admin.audit())?.items).toHaveLength(1)
})
