/** Checks the example whose output appears in docs/how-to/locks.md. */
import { spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'

it('rejects the stale write of a paused holder only if the write is fenced', async () => {
  const main = fileURLToPath(new URL('../../examples/paused-holder/main.ts', import.meta.url))
  const child = spawn(process.execPath, ['--import', 'tsx', main], { stdio: ['ignore', 'pipe', 'inherit'] })
  let out = ''
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    out += text
  })
  expect(await new Promise((resolve) => child.once('close', resolve))).toBe(0)
  const [alice, bob] = [...out.matchAll(/the lock, token (\d+)/g)].slice(-2).map((match) => match[1])
  expect(out).toContain(
    `alice was refused: STALE_FENCE, fencing token ${alice} of "report" is stale, because the resource has accepted the newer token ${bob} (if new lock holders also get this error, see "holdfast fences reset")`,
  )
  expect(out).toContain('last writer without fencing: alice; with fencing: bob')
})
