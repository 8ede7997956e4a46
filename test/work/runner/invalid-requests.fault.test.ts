/**
 * Tests requests from SQL whose validation needs more than a heap of 256 MB.
 * @module-tag slow
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { sql } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { startFixture } from '#support/process'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop, openShop } from '../../api/messages/shop.ts'

const PADDING = 'x'.repeat(100_000)

describe.each(inThisRun(storeKinds))('on %s', (kind) => {
  async function open() {
    const { hf, url } = await freshShop(kind)
    const requests = sql.raw(`${kind === 'postgres' ? 'holdfast.' : ''}holdfast_work_request`)
    const request = (name: string, id: string, input: unknown) =>
      hf.transaction((tx) =>
        tx.execute(sql`
          insert into ${requests} (request_id, requested_at_ms, name, id, input)
          values (${crypto.randomUUID()}, ${Date.now()}, ${name}, ${id}, ${JSON.stringify(input)})`),
      )
    /** Starts one worker after another until one survives, and returns how many have died. */
    async function countDeaths(): Promise<number> {
      const fixture = new URL('invalid-requests-process.ts', import.meta.url)
      const env = { NODE_OPTIONS: '--max-old-space-size=256' }
      let deaths = 0
      while (deaths < 5 && (await startFixture(fixture, { args: [url], env }).exited).code !== 0) {
        deaths += 1
        const leases = sql.raw(`${kind === 'postgres' ? 'holdfast.' : ''}holdfast_lease`)
        await hf.transaction((tx) => tx.execute(sql`update ${leases} set until_ms = 1, heartbeat = null`))
      }
      return deaths
    }
    return { hf, url, request, countDeaths, admin: createAdmin(hf) }
  }

  it('rejects a request with a million invalid fields, and starts the next one', async () => {
    const { request, countDeaths, admin } = await open()
    await request('load', 'empty', Array(250_000).fill({}))
    await request('load', 'tea', [{ sku: 'a', name: 'tea', cents: 300, stock: 1 }])
    expect(await countDeaths()).toBeLessThanOrEqual(3)
    expect(await admin.workItem('empty')).toMatchObject({ state: 'failed' })
    expect(await admin.workItem('tea')).toMatchObject({ state: 'completed' })
  })

  it('fails only the request whose validation kills its workers, and validates it again on a retry', async () => {
    const { hf, request, countDeaths, admin } = await open()
    for (const id of ['before', 'deadly', 'after']) await request('index', id, id + PADDING)
    await request('index', 'small', 'small')
    expect(await countDeaths()).toBe(3)
    for (const id of ['before', 'after', 'small'])
      expect(await admin.workItem(id)).toMatchObject({ state: 'completed' })
    expect(await admin.workItem('deadly')).toMatchObject({
      state: 'failed',
      why: expect.stringContaining('died 3 times while it validated'),
    })

    await admin.run({ action: 'work.retry', filter: { needsRepair: true } }, { actor: 'ann' })
    const index = hf.job('index', (text) => text.length, { schema: z.string() })
    await hf.worker([index]).start()
    expect(await index.get('deadly').result()).toBe(100_006)
  })

  it('does not take many workers with a slow schema for workers that have died', async () => {
    const { url, request } = await open()
    const schema = z.string().refine(() => sleep(300, true))
    const workers = Array.from({ length: 6 }, () => {
      const { hf } = openShop(url)
      const index = hf.job('index', (text) => text.length, { schema })
      return { index, worker: hf.worker([index]) }
    })
    await request('index', 'large', PADDING)
    await Promise.all(workers.map(({ worker }, n) => sleep(40 * n).then(() => worker.drain())))
    expect(await workers[0]?.index.get('large').result()).toBe(PADDING.length)
  })
})
