/** Runs the code of docs/how-to/recipes.md. The partner fails the first request with each key. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { advance } from 'holdfast/testing'
import { expect, it, onTestFinished, vi } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshHoldfast } from '#support/fresh-holdfast'
import { storeKinds } from '#support/stores'
import { readBlocks } from './blocks.ts'

it.each(storeKinds)('runs each recipe on %s', async (kind) => {
  const [keys, accepted] = [new Set<unknown>(), [] as string[]]
  const server = createServer(async (request, response) => {
    const key = request.headers['idempotency-key']
    if (keys.has(key)) accepted.push(`${request.url} ${await text(request)}`)
    response.writeHead(keys.has(key) ? 200 : 503).end()
    keys.add(key)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => {
    server.close()
    vi.unstubAllEnvs()
  })
  await using fresh = await freshHoldfast(kind)
  vi.stubEnv('DATABASE_URL', fresh.url)
  vi.stubEnv('PARTNER_URL', `http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  const folder = tempFolder('recipes')
  linkPackages(folder.path, 'zod')
  const blocks = readBlocks(readFileSync(join(root, 'docs/how-to/recipes.md'), 'utf8'))
  // The programs that run by themselves are checked in guides.e2e.test.ts.
  const recipes = blocks.filter(({ info }, i) => info === 'js' && blocks[i + 1]?.info !== 'text')
  writeFileSync(folder.file('recipes.ts'), recipes.map((block) => block.text).join('\n'))
  const { hf, receive, notify, partner, refund, decide, index, invoices, backfill } = await import(
    folder.file('recipes.ts')
  )
  await using _closing = { [Symbol.asyncDispose]: hf.close }
  const worker = hf.worker([notify, partner, refund, index])
  async function calls(): Promise<string[]> {
    await advance(worker, 120_000)
    return accepted.splice(0)
  }

  await Promise.all([1, 2].map(() => receive({ id: 'event-1', order: { id: 'new' } })))
  expect(await calls()).toEqual(['/paid {"id":"new"}'])

  for (const id of ['yes', 'no']) await refund.start(hf, id, { id })
  expect(await calls()).toEqual([])
  for (const id of ['yes', 'no']) await decide(id, id === 'yes')
  expect(await calls()).toEqual(['/refunds "yes"'])

  for (const version of [1, 2, 3]) await index.start(hf, { tenant: 't', id: 'home', version })
  expect(await calls()).toEqual(['/index {"tenant":"t","id":"home","version":3}'])

  await fresh.query('create table invoices (id text primary key)')
  await fresh.query("create table orders as select 'old' as id, true as is_paid union select 'new', true")
  await hf.worker([invoices]).drain()
  expect(await fresh.query('select id from invoices')).toEqual([{ id: 'new' }])
  await backfill()
  expect(await fresh.query('select id from invoices order by id')).toEqual([{ id: 'new' }, { id: 'old' }])
})
