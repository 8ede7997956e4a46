/** Runs the examples with an imitation of the signals of Windows. */
import { fileURLToPath } from 'node:url'
import { expect, inject, it } from 'vitest'
import { runExample } from '../examples/run-example.ts'

const preload = fileURLToPath(new URL('like-windows.cjs', import.meta.url))
const likeWindows = (line: string) =>
  runExample(line.split(' '), { NODE_OPTIONS: `--require ${JSON.stringify(preload)}` })

it.each([
  ['the demo', '--orders 10 --faults none --kill-at inbox.handle.worked'],
  ['the two-phase flow', `--orders 20 --flow two-phase --store ${inject('postgresUrl')}`],
])('%s restarts the processes that kill themselves, and stops them at the end', async (_, options) => {
  const { code, stdout, stderr } = await likeWindows(`food-delivery --only holdfast --json ${options}`)
  expect(code, stderr).toBe(0)
  expect(JSON.parse(stdout).runs[0].kills).toBeGreaterThan(0)
})

it.each(['food-delivery --flow saga --orders 10', 'thriftpy --short'])(
  '%s refuses at once, and names WSL',
  async (line) => {
    expect(await likeWindows(line)).toEqual({
      code: 64,
      stdout: '',
      stderr: expect.stringMatching(/^[^\n]*WSL\n$/),
    })
  },
)
