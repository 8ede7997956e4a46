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

const FILE = 'Buffer.alloc(200 * 2 ** 20, 200)'

it.each([
  ['a buffer', FILE],
  ['a typed array in a map', 'new Map([[1, new Float64Array(25 * 2 ** 20)]])'],
  ['many small buffers', 'Array(2_000).fill(Buffer.alloc(200_000, 200))'],
  ['many small texts', "Array(2_000).fill('x'.repeat(200_000))"],
])('rejects %s beyond the limit wherever a value is stored', (_, value) => {
  const program = `
    import { z } from 'zod'
    const file = { file: ${value} }
    const events = { received: z.unknown() }
    const uploads = hf.topic('uploads', { events, key: () => 'scan' })
    const raw = hf.topic('raw', { events, key: () => 'scan', encode: () => ({ value: ${FILE} }) })
    const scan = hf.job('scan', () => file)
    const review = hf.saga('review', (s) => s.receive('file'))
    const [job, saga] = [await scan.start(hf, undefined), await review.start(hf, undefined)]
    await hf.worker([scan], { ttlMs: 120_000 }).drain()
    for (const call of [
      () => uploads.publish(hf, 'received', file),
      () => raw.publish(hf, 'received', null),
      () => scan.start(hf, file),
      () => saga.signal('file', file),
      () => job.result(),
    ])
      console.log(await call().catch(({ code }) => code))`
  expect(runWithSmallHeap(program).split('\n')).toEqual([...Array(4).fill('PAYLOAD_INVALID'), 'WORK_STUCK'])
})

it('makes a saga stuck if it makes too many calls at once', () => {
  const program = `
    const wide = hf.saga('wide', (s) => Promise.all(Array.from({ length: 20_000 }, () => s.step('one', () => {}))))
    const saga = await wide.start(hf, undefined)
    await hf.worker([wide], { ttlMs: 120_000 }).drain({ timeoutMs: 120_000 })
    console.log(await saga.result().then(() => 'completed', ({ message }) => message))`
  expect(runWithSmallHeap(program)).toMatch(/stuck.*10,?000/)
})
