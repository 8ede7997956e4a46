/** Runs the tab of each engine in docs/locks-and-ids/locks.md, and an election on etcd. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { describeWith, etcdServer, redisServer, zookeeperServer } from '#support/servers'
import { readBlocks } from './blocks.ts'

const blocks = readBlocks(readFileSync(join(root, 'docs/locks-and-ids/locks.md'), 'utf8'))
const tabOf = (engine: string) => blocks.find(({ text }) => text.includes(`'holdfast/${engine}'`))?.text ?? ''

function outputOf(program: string, packages: string[], env: Record<string, string>): string[] {
  using folder = tempFolder('lock-engines')
  linkPackages(folder.path, ...packages)
  writeFileSync(folder.file('package.json'), '{ "type": "module" }')
  writeFileSync(folder.file('app.ts'), blocks.find(({ text }) => text.startsWith('// app.ts'))?.text ?? '')
  writeFileSync(folder.file('main.mts'), program)
  const run = spawnSync(process.execPath, ['main.mts'], {
    cwd: folder.path,
    env: { ...process.env, ...env },
    encoding: 'utf8',
    timeout: 200_000,
  })
  expect(run.status, run.stderr).toBe(0)
  return run.stdout.trimEnd().split('\n')
}

describeWith(await redisServer(), 'the guide to locks on Redis', (url) => {
  it('runs work under a lock', () => {
    expect(outputOf(tabOf('redis'), ['ioredis'], { REDIS_URL: url })).toEqual(['closing the invoice'])
  })
})

describeWith(await zookeeperServer(), 'the guide to locks on ZooKeeper', (url) => {
  it('runs work under a lock', () => {
    const output = outputOf(tabOf('zookeeper'), ['node-zookeeper-client'], { ZOOKEEPER_SERVERS: url })
    expect(output).toEqual(['closing the invoice'])
  })
})

describeWith(await etcdServer(), 'the guide to locks on etcd', (url) => {
  it('runs work under a lock', () => {
    expect(outputOf(tabOf('etcd'), ['etcd3'], { ETCD_URL: url })).toEqual(['closing the invoice'])
  })

  it('elects two leaders in turn on etcd, and fences the first', () => {
    const program = readFileSync(new URL('etcd-election.mjs', import.meta.url), 'utf8')
    expect(outputOf(program, ['etcd3'], { ETCD_URL: url })).toEqual([
      'ada leads',
      'ada writes',
      'bob leads',
      'bob writes',
      'ada is refused: STALE_FENCE',
    ])
  })
})
