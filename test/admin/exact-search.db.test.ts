/** A text that is an id or a key selects only that one, in every list and every action. */
import { type ActionRequest, createAdmin } from 'holdfast/admin'
import { createLocks } from 'holdfast/lock'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop } from '../api/messages/shop.ts'
import { holdfast as runCommand } from '../cli/run.ts'
import { ANN } from './scene.ts'

const KEYS = ['order-46', 'order-460', 'order-461']
const HOUR_MS = 3_600_000
const fail = () => Promise.reject(new Error('the oven of ada@example.com is cold'))

describe.each(inThisRun(storeKinds))('on %s', (kind) => {
  /** Each key has a failed job, a parked message and a dead letter. */
  async function open() {
    const shop = await freshShop(kind)
    const { hf, orders } = shop
    const bake = hf.job('bake', (_input: string) => fail(), { retry: { maxAttempts: 1 } })
    for (const id of KEYS) {
      await bake.start(hf, id, { id })
      await orders.publish(hf, 'placed', { id, n: 1 }, { id: `event-${id}` })
    }
    const retry = { initialDelayMs: HOUR_MS, maxDelayMs: HOUR_MS }
    const parking = orders.consumer('kitchen', { placed: fail }, { retry })
    const failing = orders.consumer('billing', { placed: fail }, { retry: { maxAttempts: 1 } })
    await hf.worker([bake, parking, failing]).drain()
    return { ...shop, bake, admin: createAdmin(hf) }
  }

  it('lists and counts only the exact match, unless the filter asks for more', async () => {
    const { admin, url } = await open()
    for (const list of [
      (filter: object) => admin.work({ filter }),
      (filter: object) => admin.deadLetters({ filter }),
      (filter: object) => admin.messages({ filter: { ...filter, state: 'parked' } }),
    ]) {
      expect(await list({ search: 'order-46' })).toMatchObject({ match: 'exact', total: { value: 1 } })
      expect(await list({ search: 'order-46', match: 'partial' })).toMatchObject({ total: { value: 3 } })
      expect(await list({ search: 'order-4' })).toMatchObject({ match: 'partial', total: { value: 3 } })
      expect(await list({ search: 'order-4', match: 'exact' })).toMatchObject({ items: [] })
    }
    expect((await admin.deadLetters({ filter: { search: 'event-order-46' } }))?.total.value).toBe(1)
    expect(await admin.workCounts({ search: 'order-46' })).toMatchObject({
      states: { failed: { value: 1 }, completed: { value: 0 } },
      needsRepair: { value: 1 },
    })
    const command = ['jobs', 'list', '--search', 'order-46', '--store', url]
    expect((await runCommand(command)).out).toMatch(/^1 failed\n.*--match partial/)
    expect((await runCommand([...command, '--match', 'partial'])).out).toMatch(/^3 failed/)
  })

  it('applies each action only to the exact match', async () => {
    const { hf, admin } = await open()
    await using locks = createLocks(hf)
    for (const key of KEYS) await locks.acquire(key, { ttlMs: HOUR_MS / 10 })
    for (const action of [
      'messages.retry',
      'messages.give-up',
      'dead-letters.retry',
      'dead-letters.purge',
      'work.retry',
      'work.purge',
      'locks.release',
    ]) {
      const count = async (filter: object) =>
        (await admin.run({ action, filter } as ActionRequest, { ...ANN, dryRun: true })).ids.length
      expect(await count({ search: 'order-46' }), action).toBe(1)
      expect(await count({ search: 'order-46', match: 'partial' }), action).toBe(3)
      await expect(count({ match: 'exact' })).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
    }
  })

  it('does not turn to similar keys if the action cannot apply to the exact match', async () => {
    const { admin } = await open()
    await admin.run({ action: 'work.retry', filter: { ids: ['order-46'] } }, ANN)
    expect((await admin.run({ action: 'work.purge', filter: { search: 'order-46' } }, ANN)).ids).toEqual([])
    expect((await admin.work({ filter: { search: 'order-46', state: 'failed' } }))?.items).toEqual([])
  })

  it.each(['work.purge', 'dead-letters.purge', 'locks.release'])(
    'does not turn to similar keys if %s is repeated',
    async (action) => {
      const { hf, admin } = await open()
      await using locks = createLocks(hf)
      for (const key of KEYS) await locks.acquire(key, { ttlMs: HOUR_MS / 10 })
      const run = (filter: object) => admin.run({ action, filter } as ActionRequest, ANN)
      expect((await run({ search: 'order-46' })).ids).toHaveLength(1)
      await expect(run({ search: 'order-46' })).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
      expect((await run({ search: 'order-46', match: 'exact' })).ids).toEqual([])
      expect((await run({ search: 'order-46', match: 'partial' })).ids).toHaveLength(2)
    },
  )

  it.each(['she said "hi"', 'C:\\temp', 'Grüße an "alle"'])('finds %s in an input', async (text) => {
    const { hf } = await freshShop(kind)
    const { id } = await hf.job('mail', (_text: string) => {}).start(hf, `and ${text}!`)
    expect((await createAdmin(hf).find(text)).work).toMatchObject([{ id }])
  })

  it('warns that a purge includes failed work, and records a cause by its text', async () => {
    const { hf, admin } = await open()
    const [{ cause = '' } = {}] = (await admin.failures())?.groups.filter(({ kind }) => kind === 'work') ?? []
    const { warnings } = await admin.run({ action: 'work.purge', filter: { cause } }, ANN)
    expect(warnings).toEqual([expect.stringContaining('includes 3 that failed')])
    expect((await admin.audit())?.items[0]?.filter).toContain('the oven of … is cold')
    expect((await createAdmin(hf, { redact: () => undefined }).audit())?.items[0]?.filter).not.toContain(
      'oven',
    )
  })
})
