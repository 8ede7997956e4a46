/** Follows docs/services/two-phase-tutorial.md in an empty folder, on the test's own server. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { readBlocks } from './blocks.ts'

const SERVER = 'postgres://postgres:postgres@127.0.0.1:54329'

it('leads from an empty folder to a recovered transaction', async () => {
  await using orders = await freshDatabase()
  await using payments = await freshDatabase()
  const folder = tempFolder('two-phase-tutorial')
  const page = readFileSync(join(root, 'docs/services/two-phase-tutorial.md'), 'utf8')
    .replaceAll('npx holdfast', 'node node_modules/holdfast/dist/cli/main.js')
    .replaceAll(`${SERVER}/orders`, orders.url)
    .replaceAll(`${SERVER}/payments`, payments.url)
  try {
    linkPackages(folder.path, 'pg')
    let output = ''
    const blocks = readBlocks(page)
    expect(blocks.filter(({ info }) => info === 'text')).toHaveLength(5)
    for (const { info, text, file } of blocks) {
      if (info === 'js') writeFileSync(folder.file(file ?? ''), text)
      if (info === 'text') expect(output).toBe(`${text}\n`)
      if (info !== 'sh' && info !== 'sh fails') continue
      const run = spawnSync('sh', ['-ec', text], { cwd: folder.path, encoding: 'utf8' })
      expect(run.status === 0, run.stderr).toBe(info === 'sh')
      output = run.stdout
    }
  } finally {
    folder.remove()
  }
})
