/** Runs the first program of the README, which the site's home page shows too. */
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshPool } from '#support/postgres'
import { readBlocks } from './blocks.ts'

const firstBlockOf = (page: string) => readBlocks(readFileSync(join(root, page), 'utf8'))[0]?.text ?? ''

const MAIN = `import { events, hf, placeOrder, receipt } from './shop.mts'
await hf.migrate()
await Promise.all([1, 2, 3].map(() => placeOrder('ada', 'request-1', 'soup')))
const kitchen = events.consumer('kitchen', { placed: (_, id) => console.log('cooking', id) })
await hf.worker([receipt, kitchen]).drain()
process.exit()`

it('saves one order, sends one event and runs one job for three equal requests', async () => {
  await using database = await freshPool()
  await database.pool.query('create table orders (id text)')
  using folder = tempFolder('first-screen')
  linkPackages(folder.path, 'drizzle-orm', 'pg', 'zod', 'tsx')
  writeFileSync(folder.file('shop.mts'), firstBlockOf('README.md'))
  writeFileSync(folder.file('main.mts'), MAIN)
  const { stdout } = await promisify(execFile)(process.execPath, ['--import', 'tsx', 'main.mts'], {
    cwd: folder.path,
    env: { DATABASE_URL: database.url },
  })
  expect(stdout.trimEnd().split('\n').sort()).toEqual(['cooking soup', 'mailing the receipt of soup'])
  expect((await database.pool.query('select id from orders')).rows).toEqual([{ id: 'soup' }])
})

it('is the same on the home page of the site', () => {
  expect(firstBlockOf('site/home.md')).toBe(firstBlockOf('README.md'))
})
