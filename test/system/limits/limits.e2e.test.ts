/**
 * Tries each limit in the reference's table from both sides, in a process with a heap of 256 MB.
 * @module-tag slow
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { startFixture } from '#support/process'
import { LIMITS } from './limits.ts'

it('has cases for each row of the table, with the numbers that the row states', () => {
  const page = readFileSync(join(root, 'docs/reference/tables.md'), 'utf8')
  const section = page.split(/^## /m).find((text) => text.startsWith('Limits\n')) ?? ''
  const rows = section.split('\n').filter((line) => line.startsWith('|'))
  const numbersIn = (text: string) => text.match(/\d[\d,]*\d(?: [KM]i?B)?|\d(?: [KM]i?B)?/g)?.join('; ')
  const stated = rows.slice(2).map((row) => [row.split('|')[1]?.trim(), numbersIn(row)])
  expect(stated).toEqual(LIMITS.map(({ what, numbers }) => [what, numbers]))
})

it.for(LIMITS)('$what', async ({ what, cases }, { onTestFinished }) => {
  const folder = tempFolder()
  onTestFinished(() => folder.remove())
  const child = startFixture(new URL('try-limit.fixture.ts', import.meta.url), {
    args: [folder.file('app'), what],
    env: { NODE_OPTIONS: '--max-old-space-size=256' },
  })
  expect(await child.exited, child.stderr()).toEqual({ code: 0, signal: null })
  expect(child.lines).toEqual(
    Object.entries(cases).map(([name, { refusal }]) => ({
      name,
      within: 'accepted',
      past: expect.stringMatching(refusal),
    })),
  )
})
