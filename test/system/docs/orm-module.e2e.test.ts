/** Runs the module for an ORM that the site's home page shows. */
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshPool } from '#support/postgres'
import { readBlocks } from './blocks.ts'

const blocks = readBlocks(readFileSync(join(root, 'site/home.md'), 'utf8'))
const MODULE = blocks.find(({ info }) => info === 'ts')?.text ?? ''

const MAIN = `import { events, hf, placeOrder } from './shop.mts'
await hf.migrate()
await Promise.all([1, 2, 3].map(() => placeOrder('ada', 'request-1', 'soup')))
const kitchen = events.consumer('kitchen', { placed: (_, id) => console.log('cooking', id) })
await hf.worker([kitchen]).drain()
process.exit()`

it('saves one order and sends one event for three equal requests', async () => {
  await using database = await freshPool()
  await database.pool.query('create table orders (id text)')
  using folder = tempFolder('orm-module')
  linkPackages(folder.path, 'drizzle-orm', 'pg', 'zod')
  writeFileSync(folder.file('shop.mts'), MODULE)
  writeFileSync(folder.file('main.mts'), MAIN)
  const { stdout } = await promisify(execFile)(process.execPath, ['main.mts'], {
    cwd: folder.path,
    env: { DATABASE_URL: database.url },
  })
  expect(stdout.trimEnd().split('\n')).toEqual(['cooking soup'])
  expect((await database.pool.query('select id from orders')).rows).toEqual([{ id: 'soup' }])
})
