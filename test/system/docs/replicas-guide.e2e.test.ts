/** Follows docs/services/replicas.md in an empty folder. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { type Block, readBlocks } from './blocks.ts'

function outputOf(file: string, program: string, command: string): string {
  const folder = tempFolder('replicas-guide')
  onTestFinished(() => folder.remove())
  linkPackages(folder.path, 'zod')
  writeFileSync(folder.file(file), program)
  const run = spawnSync('sh', ['-ec', command], { cwd: folder.path, encoding: 'utf8', timeout: 200_000 })
  expect(run.status, run.stderr).toBe(0)
  return run.stdout
}

it('leads two shops through a conflict to the report of their head office', () => {
  const page = readFileSync(join(root, 'docs/services/replicas.md'), 'utf8')
  const [program, command, output] = readBlocks(page) as [Block, Block, Block]
  expect(outputOf('shops.mjs', program.text, command.text)).toBe(`${output.text}\n`)
})

it('merges a register and two counters without a database', () => {
  const program = readFileSync(new URL('standalone-crdts.mjs', import.meta.url), 'utf8')
  expect(outputOf('main.mjs', program, 'node main.mjs')).toBe('last orders: 6 visits, 3 guests\n'.repeat(2))
})
