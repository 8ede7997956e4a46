import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { freshPool } from '../support/postgres.ts'
import { until } from '../support/wait.ts'
import { readBlocks } from './blocks.ts'

const root = new URL('../..', import.meta.url)

it("creates the invoice in the README's outbox example", async () => {
  await using database = await freshPool()
  await database.pool.query('create table orders (id text); create table invoices (order_id text)')
  const blocks = readBlocks(readFileSync(new URL('README.md', root), 'utf8'))
  const example = blocks.find(({ text }) => text.includes('managedOutbox'))?.text ?? ''
  const url = new URL(database.url)
  const child = spawn(process.execPath, ['--input-type=module', '--eval', example], {
    cwd: fileURLToPath(root),
    stdio: 'inherit',
    env: {
      PGHOST: url.hostname,
      PGPORT: url.port,
      PGUSER: decodeURIComponent(url.username),
      PGPASSWORD: decodeURIComponent(url.password),
      PGDATABASE: url.pathname.slice(1),
    },
  })
  const closed = once(child, 'close')
  const invoices = async () => (await database.pool.query('select order_id from invoices')).rows
  try {
    await until(async () => (await invoices()).length > 0, { what: 'the invoice' })
  } finally {
    child.kill()
    await closed
  }
  expect(await invoices()).toEqual([{ order_id: 'o-1' }])
})
