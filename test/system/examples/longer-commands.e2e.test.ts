/**
 * Runs the examples that take longer, or need a server, as a newcomer does.
 * @module-tag slow
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { root } from '#support/checkout'
import { describeWith, etcdServer, redisServer, zookeeperServer } from '#support/servers'
import { LONG_TEST_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { expectFencingToHold, expectToReadNext, runExample } from './run-example.ts'

const servers = { redis: await redisServer(), etcd: await etcdServer(), zookeeper: await zookeeperServer() }

for (const [engine, server] of Object.entries(servers)) {
  describeWith(server, `locks on ${engine}`, (url) => {
    it('loses a deposit only without fencing', () =>
      expectFencingToHold(['--locks', `${engine}://${url.replace(/^\w+:\/\//, '')}`]))
  })
}

const SHORT = ['--only', 'holdfast', '--faults', 'none', '--orders', '10']

it('the demo names its report, its other flows and the file to read next', async () => {
  const report = join(root, '.cache/demo.html')
  rmSync(report, { force: true })
  const { code, stdout, stderr } = await runExample(['food-delivery', ...SHORT])
  expect(code, stderr).toBe(0)
  expect(stdout).toMatch(/\.cache\/demo\.html\n.*--flow saga .*--flow two-phase .*--flow replicas /s)
  expect(existsSync(report)).toBe(true)
  expectToReadNext(stdout, 'examples/food-delivery/holdfast/order.ts')
})

it.each([
  ['saga', 'place-order.ts'],
  ['two-phase', 'place-order.ts'],
  ['replicas', 'holdfast-site.ts'],
])('the flow %s names the file to read next', async (flow, file) => {
  const { code, stdout, stderr } = await runExample(['food-delivery', '--flow', flow, ...SHORT])
  expect(code, stderr).toBe(0)
  expectToReadNext(stdout, `examples/food-delivery/${flow}/${file}`)
})

// The example first does half a minute of real work.
it('the studio serves its shop until Ctrl-C', { timeout: 3 * LONG_TEST_MS }, async () => {
  const studio = spawn(process.execPath, ['scripts/example.mjs', 'studio'], {
    cwd: root,
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  onTestFinished(() => void studio.kill())
  const exited = once(studio, 'exit')
  let output = ''
  studio.stdout.on('data', (text) => (output += text))
  await until(() => output.includes('Read next') || studio.exitCode !== null, {
    what: 'the studio',
    deadlineMs: 2 * LONG_TEST_MS,
  })
  expectToReadNext(output, 'examples/studio/busy-jobs.ts')
  expect((await fetch(/http:\S+/.exec(output)?.[0] ?? '')).status).toBe(200)
  studio.kill('SIGINT')
  expect(await exited).toEqual([0, null])
})
