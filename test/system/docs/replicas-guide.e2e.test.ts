/** Follows docs/how-to/replicas.md in an empty folder. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { type Block, readBlocks } from './blocks.ts'

it.each([
  ['leads two shops through a conflict to the report of their head office', 'shops.mjs'],
  ['merges a register and two counters without a database', 'standalone.mjs'],
])('%s', (_, file) => {
  const folder = tempFolder('replicas-guide')
  onTestFinished(() => folder.remove())
  linkPackages(folder.path, 'libsql', 'zod')
  const page = readFileSync(join(root, 'docs/how-to/replicas.md'), 'utf8')
  const [program, command, output] = readBlocks(page).filter((block) => block.file === file) as [
    Block,
    Block,
    Block,
  ]
  writeFileSync(folder.file(file), program.text)
  const run = spawnSync('sh', ['-ec', command.text], { cwd: folder.path, encoding: 'utf8', timeout: 200_000 })
  expect(run.status, run.stderr).toBe(0)
  expect(run.stdout).toBe(`${output.text}\n`)
})
