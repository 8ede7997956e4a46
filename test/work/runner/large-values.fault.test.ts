/**
 * Tests work whose values are each within their limit, but together exceed the memory of a worker.
 * @module-tag slow
 */
import { sql } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { startFixture } from '#support/process'
import { storeKinds } from '#support/stores'
import { freshShop } from '../../api/messages/shop.ts'
import { defineLargeWork, MEGABYTE } from './large-work.ts'

describe.each(storeKinds)('on %s', (kind) => {
  const table = (name: string) => sql.raw(`${kind === 'postgres' ? 'holdfast.' : ''}holdfast_${name}`)

  async function open() {
    const { hf, url } = await freshShop(kind)
    /** Runs a worker with this heap until no work is due. Returns false if it has died. */
    async function survives(heapMegabytes: number): Promise<boolean> {
      const env = { NODE_OPTIONS: `--max-old-space-size=${heapMegabytes}` }
      const worker = startFixture(new URL('large-values-process.ts', import.meta.url), { args: [url], env })
      return (await worker.exited).code === 0
    }
    const execute = (statement: ReturnType<typeof sql>) => hf.transaction((tx) => tx.execute(statement))
    return { hf, survives, execute, ...defineLargeWork(hf) }
  }

  it('starts a backlog of large requests in portions', async () => {
    const { survives, execute, index } = await open()
    for (let n = 0; n < 80; n++)
      await execute(sql`
        insert into ${table('work_request')} (request_id, requested_at_ms, name, id, input)
        values (${crypto.randomUUID()}, ${Date.now()}, 'index', ${`text-${n}`}, ${JSON.stringify(MEGABYTE)})`)
    expect(await survives(80)).toBe(true)
    expect(await index.get('text-79').result()).toBe(MEGABYTE.length)
  })

  it('resumes sagas with large journals in portions', async () => {
    const { hf, survives, execute, upload } = await open()
    const sagas = await upload.startMany(hf, Array(20).fill({ input: undefined }))
    for (const saga of sagas) for (let n = 0; n < 10; n++) await saga.signal('part')
    await hf.worker([upload]).drain()
    await execute(sql`update ${table('work_signal')} set payload = ${JSON.stringify(MEGABYTE)}`)
    for (const saga of sagas) await saga.signal('done')
    expect(await survives(80)).toBe(true)
    await Promise.all(sagas.map((saga) => saga.result()))
  })

  /** Returns a waiting saga with 80 MB of signals, which only an earlier release could store. */
  async function openWithLargeMailbox() {
    const shop = await open()
    const saga = await shop.upload.start(shop.hf)
    await shop.hf.worker([shop.upload]).drain()
    for (let n = 0; n < 80; n++) await saga.signal('part')
    await shop.execute(sql`update ${table('work_signal')} set payload = ${JSON.stringify(MEGABYTE)}`)
    return { ...shop, saga }
  }

  it('counts the crash that a large journal causes, and makes its saga stuck without loading it again', async () => {
    const { hf, survives, execute, saga } = await openWithLargeMailbox()
    // Skips the first five crashes, and the wait for the lease of the last one.
    await execute(sql`update ${table('work')} set crashes = 5`)
    expect(await survives(60)).toBe(false)
    await execute(sql`update ${table('lease')} set until_ms = 1, heartbeat = null`)
    expect(await survives(60)).toBe(true)
    await expect(saga.result()).rejects.toMatchObject({ code: 'WORK_STUCK' })

    await createAdmin(hf).run({ action: 'work.retry', filter: { ids: [saga.id] } }, { actor: 'ann' })
    await saga.signal('done', MEGABYTE)
    expect(await survives(256)).toBe(true)
    await saga.result()
  })

  it('makes a saga stuck when its results pass 32 MiB, and lets a saga finish that is already larger', async () => {
    const { hf, survives, download } = await open()
    const [below, above] = [await download.start(hf, 33), await download.start(hf, 34)]
    expect(await survives(256)).toBe(true)
    await below.result()
    await expect(above.result()).rejects.toThrow('limit of 32 MiB')
    await createAdmin(hf).run({ action: 'work.retry', filter: { ids: [above.id] } }, { actor: 'ann' })
    expect(await survives(256)).toBe(true)
    await above.result()
  })

  it('rejects a large signal that would take its saga past 32 MiB, but no repeated or small one', async () => {
    const { hf, survives, upload } = await open()
    const saga = await upload.start(hf)
    for (let n = 0; n < 33; n++) await saga.signal('part', MEGABYTE, { id: `${n}` })
    await expect(saga.signal('part', MEGABYTE)).rejects.toMatchObject({
      code: 'PAYLOAD_INVALID',
      message: expect.stringContaining('32 MiB'),
    })
    expect(await saga.signal('part', MEGABYTE, { id: '0' })).toBe(true)
    await saga.signal('done', 'small')
    expect(await survives(256)).toBe(true)
    await saga.result()
  })
})
