/** Follows docs/tutorial/python.md: saves its files, runs its commands, and checks their output. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { readBlocks } from '../docs/blocks.ts'
import { linkPackages, root } from '../support/checkout.ts'
import { tempFolder } from '../support/files.ts'
import { freePorts } from '../support/ports.ts'
import { python } from './python.ts'

it('leads from an empty folder to a handled event and a saga participant', async () => {
  const folder = tempFolder('tutorial')
  onTestFinished(folder.remove)
  mkdirSync(folder.file('node_modules'))
  linkPackages(folder.path)
  symlinkSync(join(root, 'node_modules/libsql'), folder.file('node_modules/libsql'))
  const [kitchen, stock] = await freePorts(2)
  const page = readFileSync(join(root, 'docs/tutorial/python.md'), 'utf8')
  const blocks = readBlocks(page.replaceAll(/870[12]/g, (port) => `${port === '8701' ? kitchen : stock}`))
  expect(blocks.filter(({ info }) => info === 'text')).toHaveLength(2)
  let output = ''
  /** Without the log, which goes to stderr. */
  let printed = ''
  for (const { info, text, file = '' } of blocks) {
    if (info === 'python' || info === 'js') writeFileSync(folder.file(file), text)
    if (info === 'text') await expect.poll(() => printed).toContain(text)
    if (info !== 'sh' && info !== 'sh background') continue
    for (const line of text.split('\n')) {
      const [program, ...args] = line.split(' ')
      if (program === 'npx') args[0] = join(root, 'packages/holdfast/dist/cli/main.js')
      const child = spawn(program === 'python' ? python : process.execPath, args, { cwd: folder.path })
      for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (output += String(data)))
      child.stdout.on('data', (data) => (printed += String(data)))
      const closed = once(child, 'close')
      onTestFinished(async () => {
        child.kill('SIGKILL')
        await closed
      })
      if (info === 'sh') expect((await closed)[0], `${line}\n${output}`).toBe(0)
    }
  }
})
