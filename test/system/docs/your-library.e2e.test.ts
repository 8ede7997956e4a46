/** Runs each tab of docs/essentials/transactions.md whose library is installed here. prisma-tabs.e2e.test.ts runs the others. */
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshPool } from '#support/postgres'
import { readBlocks } from './blocks.ts'

const blocks = readBlocks(readFileSync(join(root, 'docs/essentials/transactions.md'), 'utf8'))

it.each([
  ['drizzle', 'drizzle-orm'],
  ['kysely', 'kysely'],
  ['typeorm', 'typeorm'],
  ['pg', 'pg'],
])('the program for %s writes the order and its invoice', async (entry, library) => {
  await using database = await freshPool()
  await database.pool.query('create table orders (id text); create table invoices (id text)')
  using folder = tempFolder('library')
  linkPackages(folder.path, ...new Set([library, 'pg', 'zod']))
  writeFileSync(
    folder.file('shop.mts'),
    blocks.find(({ text }) => text.includes(`'holdfast/${entry}'`))?.text ?? '',
  )
  const env = { DATABASE_URL: database.url }
  const { stdout } = await promisify(execFile)(process.execPath, ['shop.mts'], {
    cwd: folder.path,
    env,
  })
  expect(stdout.trimEnd()).toBe(blocks.find(({ info }) => info === 'text')?.text)
  const { rows } = await database.pool.query('select id from orders join invoices using (id)')
  expect(rows).toEqual([{ id: 'o-1' }])
})
