/** Runs the code of docs/essentials/jobs.md. */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { advance } from 'holdfast/testing'
import { expect, it, onTestFinished, vi } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshHoldfast } from '#support/fresh-holdfast'
import { storeKinds } from '#support/stores'
import { readBlocks } from './blocks.ts'

const [MINUTE, HOUR] = [60_000, 3_600_000]
const blocks = readBlocks(readFileSync(join(root, 'docs/essentials/jobs.md'), 'utf8'))

function saveFiles() {
  const folder = tempFolder('jobs')
  onTestFinished(() => folder.remove())
  linkPackages(folder.path, 'zod')
  writeFileSync(folder.file('package.json'), '{ "type": "module" }\n')
  for (const { info, file, text } of blocks)
    if (info !== 'text') appendFileSync(folder.file(String(file)), `${text}\n`)
  return folder
}

it('prints what the complete program shows', async () => {
  const env = { ...process.env, DATABASE_URL: undefined }
  const { stdout } = await promisify(execFile)(process.execPath, ['main.ts'], {
    cwd: saveFiles().path,
    env,
  })
  expect(stdout.trim()).toBe(blocks.find(({ info }) => info === 'text')?.text)
})

it.each(storeKinds)('runs each example on %s', async (kind) => {
  const statuses = [429, 410]
  const server = createServer((_, response) =>
    response.writeHead(statuses.shift() ?? 200, { 'retry-after': '3600' }).end(),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  await using fresh = await freshHoldfast(kind)
  vi.stubEnv('DATABASE_URL', fresh.url)
  onTestFinished(() => {
    server.close()
    vi.unstubAllEnvs()
  })
  using log = vi.spyOn(console, 'log').mockImplementation(() => {})
  const jobs = await import(saveFiles().file('jobs.ts'))
  const { hf, webhook, thumbnail, remind, sync, index, newsletter, digest, importPages, countPrimes } = jobs
  await using _closing = { [Symbol.asyncDispose]: hf.close }
  const worker = hf.worker([webhook, thumbnail, remind, sync, index, newsletter, importPages, countPrimes])
  async function printedAfter(ms: number, by = worker): Promise<string[]> {
    log.mockClear()
    await advance(by, ms)
    return log.mock.calls.flat()
  }
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  for (const statement of [
    `create table hooks as select '${url}' as url, '' as last_error`,
    'create table pages (text text)',
    'create table users (name text, digest text)',
    'create table invoices (job_id text)',
  ])
    await fresh.query(statement)

  const inHours = (hours: number) => new Date(Date.now() + hours * HOUR)
  for (const hours of [1, 3]) await jobs.scheduleReminder('m', inHours(hours))
  expect([await printedAfter(2 * HOUR), await printedAfter(2 * HOUR)]).toEqual([[], ['m begins soon']])
  await expect(jobs.scheduleReminder('m', inHours(9))).rejects.toThrow('too late')
  // A move that comes too late must not cancel a reminder that is still being retried.
  await jobs.scheduleReminder('n', new Date())
  await advance(hf.worker([hf.job('remind', () => Promise.reject(new Error('down')))]), 0)
  await expect(jobs.scheduleReminder('n', inHours(9))).rejects.toThrow('too late')
  expect(await printedAfter(HOUR)).toEqual(['n begins soon'])

  await webhook.start(hf, { url, body: '{}' })
  await printedAfter(30 * MINUTE)
  expect(statuses).toEqual([410])
  await printedAfter(HOUR)
  expect(await fresh.query('select last_error from hooks')).toEqual([{ last_error: 'status 410' }])

  await expect(thumbnail.start(hf, { path: 'a', width: 0 })).rejects.toMatchObject({
    code: 'PAYLOAD_INVALID',
  })

  const { id } = await sync.start(hf, { tenant: 't', id: 'a' })
  expect([(await sync.start(hf, { tenant: 't', id: 'a' })).isNew, await jobs.stateOf(id)]).toEqual([
    false,
    'queued',
  ])
  expect(await printedAfter(0)).toEqual(['synced a'])
  expect((await jobs.syncsOf('t/a')).items).toMatchObject([{ id, state: 'completed' }])

  for (const [tenant, text] of ['t1', 't2', 'u3']) await index.start(hf, { tenant, id: 'home', text })
  expect((await printedAfter(MINUTE)).sort()).toEqual(['indexed 2', 'indexed 3'])

  await jobs.sendNewsletter(['ada@example.org', 'bob@example.com'])
  expect(await printedAfter(0)).toEqual(['mailed bob@example.com', 'mailed ada@example.org'])

  await jobs.invoice.start(hf, ['ada', 'bob'])
  await advance(hf.worker([jobs.invoice]), 0)
  expect((await printedAfter(MINUTE, jobs.mailWorker)).sort()).toEqual([
    'mailed ada at attempt 2',
    'mailed bob at attempt 2',
  ])

  const imported = await importPages.start(hf, [
    { id: 'a', text: 'one' },
    { id: 'b', text: 'two' },
  ])
  const primes = await countPrimes.start(hf, 100)
  await worker.drain()
  expect([await fresh.query('select text from pages'), await primes.result()]).toEqual([
    [{ text: 'one' }, { text: 'two' }],
    25,
  ])
  expect(await jobs.progressOf(imported.id)).toEqual({ done: 2, total: 2 })

  // Each jump of the clock leaves one tick to run.
  const scheduled = hf.worker([digest])
  await jobs.setDigest('ada', '0 9 * * *', 'Europe/Berlin')
  await jobs.setDigest('bob', '@hourly', 'UTC')
  expect((await printedAfter(25 * HOUR, scheduled)).sort()).toEqual(['digest for ada', 'digest for bob'])
  await jobs.setDigest('bob', null, 'UTC')
  expect(await printedAfter(25 * HOUR, scheduled)).toEqual(['digest for ada'])
  expect(await printedAfter(24 * HOUR, hf.worker([jobs.nightly]))).toEqual([
    expect.stringMatching(/^report of .*T0[12]:00/),
  ])
})
