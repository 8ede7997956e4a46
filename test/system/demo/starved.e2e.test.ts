import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { runExample } from '../examples/run-example.ts'

it('fails without a verdict if it runs out of time while events are still queued', async () => {
  const preload = fileURLToPath(new URL('starved.cjs', import.meta.url))
  const args = 'food-delivery --only holdfast --orders 3 --faults none'.split(' ')
  const { code, stdout, stderr } = await runExample(args, {
    NODE_OPTIONS: `--require ${JSON.stringify(preload)}`,
  })
  expect(stderr).toContain('ran out of time')
  expect(stdout).not.toContain('events lost')
  expect(code).not.toBe(0)
})
