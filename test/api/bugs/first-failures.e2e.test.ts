/** Puts a bug into every kind of callback, and checks that its author is led to the faulty line. */
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { describe, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'

interface Seen {
  readonly log: string[]
  /** The stack trace of the error that has reached the caller. */
  readonly stack?: string
}
type Report = Record<'called' | 'inBackground', Record<string, Seen>> & { refusal: Seen }

const PROGRAM = fileURLToPath(new URL('buggy-shop.mjs', import.meta.url))
const lines = readFileSync(PROGRAM, 'utf8').split('\n')
const placeOf = (marker: string) =>
  `buggy-shop.mjs:${lines.findIndex((line) => line.endsWith(`// ${marker}`)) + 1}:`

describe.concurrent.each([
  ['holdfast', 'postgres'],
  ['holdfast', 'sqlite'],
  ['holdfast/pg', 'postgres'],
] as const)('with %s on %s', (entry, kind) => {
  it.for(['typeError', 'misspelledQuery', 'misspelledLock'])(
    'reports the first failure of each callback with its file and line: %s',
    async (bug, { expect, signal }) => {
      await using db = await freshHoldfast(kind)
      await db.query('create table orders (card text, total integer)')
      const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM, entry, db.url, bug], {
        signal,
      })
      const { called, inBackground, refusal }: Report = JSON.parse(stdout)

      for (const [name, { stack }] of Object.entries(called)) {
        expect.soft(stack, name).toContain(placeOf(bug))
        // A callback that returns its statement has no frame, so the trace must also lead to the outer call.
        if (bug !== 'typeError') expect.soft(stack, name).toContain(placeOf('caller'))
      }
      for (const [name, { log, stack }] of Object.entries(inBackground)) {
        expect.soft(stack, name).toBeUndefined()
        // The retries add no line. A batch fails as a whole, and then its first event fails alone.
        const reports = log.filter((line) => line.includes(placeOf(bug)))
        expect
          .soft(reports, name)
          .toEqual(Array(name === 'batch' ? 2 : 1).fill(expect.stringMatching(`[=/]${name}[,)]`)))
      }
      expect.soft(refusal).toEqual({ log: [] })
      expect.soft(stdout).not.toContain('secret-card')

      const [job] = await db.query<{ reason: string }>(
        `select reason from ${kind === 'postgres' ? 'holdfast.' : ''}holdfast_work where name = 'job-with-one-attempt'`,
      )
      expect(job?.reason).toContain(placeOf(bug))
    },
  )
})
