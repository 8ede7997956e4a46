import type { Socket } from 'node:net'
import { createAdmin } from 'holdfast/admin'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { freshShop } from '../api/messages/shop.ts'
import { ANN } from './scene.ts'

const LARGE = 'x'.repeat(900_000)

it('lists, shows and previews work without loading its large values, and a retry keeps them', async () => {
  const { hf, url } = await freshShop('postgres')
  let isBroken = true
  const part = hf.saga('part', async (s) => void (await s.step('read', () => LARGE)))
  const report = hf.saga('report', async (s, _input: string) => {
    const text = await s.step('read', () => LARGE)
    await s.child('part', part, undefined)
    const refusal = Object.assign(new Error('the printer is down'), { final: true })
    const forward = await s.pivot('sign', () => {})
    await forward.step('print', () => (isBroken ? Promise.reject(refusal) : undefined))
    return text.length
  })
  const worker = hf.worker([report, part])
  const handle = await report.start(hf, LARGE, { id: 'report-1' })
  await worker.drain()

  const sockets: Socket[] = []
  const pool = new pg.Pool({ connectionString: url })
  pool.on('connect', (client) => sockets.push((client as pg.Client).connection.stream as Socket))
  const operators = holdfast(pool)
  onTestFinished(() => operators.close().then(() => pool.end()))
  const admin = createAdmin(operators)
  const retry = { action: 'work.retry', filter: { ids: ['report-1'] } } as const
  const bytesRead = () => sockets.reduce((sum, socket) => sum + socket.bytesRead, 0)
  const reads = {
    list: () => admin.work(),
    search: () => admin.find('printer'),
    details: () => admin.workItem('report-1'),
    preview: () => admin.plan(retry, ANN),
  }
  const large: string[] = []
  for (const [name, read] of Object.entries(reads)) {
    const before = bytesRead()
    await read()
    if (bytesRead() - before > LARGE.length / 2) large.push(name)
  }
  expect(large).toEqual([])

  isBroken = false
  await admin.run({ ...retry, from: 'print', acceptRepeats: ['print'] }, ANN)
  await worker.drain()
  expect(await handle.result()).toBe(LARGE.length)
})

it('does not list each wait of a wide saga', async () => {
  const { hf } = await freshShop('sqlite')
  const names = Array.from({ length: 200 }, (_, i) => `${'approval-'.repeat(10)}${i}`)
  const poll = hf.saga('poll', (s) => Promise.all(names.map((name) => s.receive(name))))
  await poll.start(hf, undefined)
  const worker = hf.worker([poll])
  await worker.start()
  await expect
    .poll(async () => (await createAdmin(hf).work())?.items[0]?.why)
    .toBe('It is waiting for many calls')
})
