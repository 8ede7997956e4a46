/** Follows docs/explanation/consensus.md in an empty folder. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { describeWith, etcdServer } from '#support/servers'
import { type Block, readBlocks } from './blocks.ts'

describeWith(await etcdServer(), 'the page on consensus', (url) => {
  it('elects two leaders in turn on etcd, and fences the first', () => {
    using folder = tempFolder('consensus')
    linkPackages(folder.path, 'libsql', 'etcd3')
    const page = readFileSync(join(root, 'docs/explanation/consensus.md'), 'utf8')
    const [program, command, output] = readBlocks(page) as [Block, Block, Block]
    writeFileSync(folder.file(program.file ?? ''), program.text)
    const run = spawnSync('sh', ['-ec', command.text], {
      cwd: folder.path,
      env: { ...process.env, ETCD_URL: url },
      encoding: 'utf8',
      timeout: 200_000,
    })
    expect(run.status, run.stderr).toBe(0)
    expect(run.stdout).toBe(`${output.text}\n`)
  })
})
