/** Input within the limits fits a heap of 256 MB. */
import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'

function runWithSmallHeap(program: string): string {
  const folder = tempFolder()
  const setup = `
    import { holdfast, silentLog } from 'holdfast'
    const hf = holdfast(${JSON.stringify(`sqlite:${folder.file('app.db')}`)}, { log: silentLog })
    await hf.migrate()`
  const args = [
    '--max-old-space-size=256',
    '--input-type=module',
    '-e',
    `${setup}\n${program}\nawait hf.close()`,
  ]
  try {
    return execFileSync(process.execPath, args, { cwd: root, encoding: 'utf8', stdio: 'pipe' }).trim()
  } finally {
    folder.remove()
  }
}

it("stores and returns a job's result of almost 16 MiB", () => {
  const program = `
    const count = hf.job('count', () => Array(8_000_000).fill(0))
    const handle = await count.start(hf, undefined)
    await hf.worker([count], { ttlMs: 120_000 }).drain({ timeoutMs: 120_000 })
    console.log((await handle.result()).length)`
  expect(runWithSmallHeap(program)).toBe('8000000')
})

it.each([
  ['20 million objects', "'[' + '{},'.repeat(20_000_000) + '0]'", '413'],
  ['30 million numbers', "'[' + '0,'.repeat(30_000_000) + '0]'", '413'],
  ['30 million levels', "'['.repeat(30_000_000) + ']'.repeat(30_000_000)", '413'],
  [
    '790,000 objects and a long text',
    `'[' + '{},'.repeat(790_000) + '"' + '{'.repeat(60_000_000) + '"]'`,
    '200',
  ],
])("answers a replica's request with %s", (_, body, status) => {
  const program = `
    import { handlePeerRequest } from 'holdfast/replica'
    console.log((await handlePeerRequest({ answer: async () => ({}) }, ${body})).status)`
  expect(runWithSmallHeap(program)).toBe(status)
})
