/**
 * Runs the steps of docs/testing/first-race.md. To save time, it uses the existing test server. A command in
 * a block marked `sh finds` must exit with status 1, and a `text` block is the beginning of its output.
 */

import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { readBlocks } from './blocks.ts'
import { expectedLine } from './follow-guide.ts'

it('leads from an empty folder to a race that is found and fixed', async () => {
  const [page = ''] = readFileSync(join(root, 'docs/testing/first-race.md'), 'utf8').split('## Use it in')
  await using database = await freshDatabase()
  using folder = tempFolder('race-tutorial')
  writeFileSync(folder.file('package.json'), '{ "type": "module" }\n')
  linkPackages(folder.path, 'pg')
  let output = ''
  let seen = 0
  for (const { info, text, file } of readBlocks(page)) {
    if (/^ts/.test(info)) writeFileSync(folder.file(file ?? ''), text)
    if (info === 'text') {
      const lines = text.split('\n')
      expect(output.split('\n').slice(0, lines.length)).toEqual(lines.map(expectedLine))
      seen += 1
    }
    const [, command] = /^npx (holdfast race .*)$/.exec(text) ?? []
    if (command === undefined) continue
    const [, ...args] = command.split(' ')
    const { status, stdout, stderr } = spawnSync(
      process.execPath,
      [join(root, 'dist/cli/main.js'), ...args, '--store', database.url],
      { cwd: folder.path, encoding: 'utf8' },
    )
    output = stdout + stderr
    expect(status, output).toBe(info === 'sh finds' ? 1 : 0)
  }
  expect(seen).toBe(2)
  expect(output).toContain('every schedule was run')
})
