/**
 * Generates the tables in docs/failures/errors.md from `src/core/errors/error-table.ts`.
 * With `--check` it changes nothing and fails if the page differs.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ERROR_SECTIONS } from '../../src/core/errors/error-table.ts'
import { root } from '../tool.mjs'

const path = join(root, 'docs/failures/errors.md')
const before = readFileSync(path, 'utf8')
let after = before
for (const [section, kinds] of Object.entries(ERROR_SECTIONS)) {
  const [start, end] = [`<!-- codes: ${section} -->`, '<!-- end of codes -->']
  const from = after.indexOf(start)
  const to = after.indexOf(end, from)
  if (from === -1 || to === -1) throw new Error(`errors.md has no block "${start} … ${end}"`)
  after = `${after.slice(0, from + start.length)}\n${tableOf(kinds)}\n${after.slice(to)}`
}
if (after === before) process.exit(0)
if (process.argv.includes('--check')) {
  console.error(
    'docs/failures/errors.md differs from src/core/errors/error-table.ts: run npm run docs -- generate',
  )
  process.exit(1)
}
writeFileSync(path, after)

function tableOf(kinds) {
  const rows = Object.entries(kinds).map(([code, { outcome, cause, remedy }]) => {
    const shown = outcome === 'not-applied' ? outcome : `**${outcome}**`
    return `| \`${code}\` | ${shown} | ${cause} | ${remedy} |`
  })
  return ['| code | outcome | cause | remedy |', '| --- | --- | --- | --- |', ...rows].join('\n')
}
