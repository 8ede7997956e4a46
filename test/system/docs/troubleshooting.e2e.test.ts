/**
 * Produces each situation of docs/failures/troubleshooting.md, runs the page's commands, and compares their output.
 * The backlog takes up to two minutes, because workers count it once a minute.
 * @module-tag slow
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { silentLog } from 'holdfast'
import { expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshHoldfast } from '#support/fresh-holdfast'
import { readBlocks } from './blocks.ts'
import { NPX } from './follow-guide.ts'
import { SITUATIONS, type Situation } from './troubleshooting-situations.ts'

const entries = readFileSync(join(root, 'docs/failures/troubleshooting.md'), 'utf8')
  .split(/^## /m)
  .slice(1)
  .map((entry) => [entry.slice(0, entry.indexOf('\n')), readBlocks(entry)] as const)

it('has a situation for each entry', () => {
  expect(entries.map(([title]) => title)).toEqual(Object.keys(SITUATIONS))
})

it.concurrent.each(entries)('%s: the commands print what the page shows', async (title, blocks) => {
  using folder = tempFolder('troubleshooting')
  linkPackages(folder.path, 'pg')
  await using fresh = await freshHoldfast('postgres', { log: silentLog })
  await using payments = createServer((_, response) => response.end()).listen(0, '127.0.0.1')
  await once(payments, 'listening')
  const env = {
    DATABASE_URL: fresh.url,
    PAYMENTS_URL: `http://127.0.0.1:${(payments.address() as AddressInfo).port}`,
  }
  const end = new AbortController()
  using _ending = { [Symbol.dispose]: () => end.abort() }
  await (SITUATIONS[title] as Situation)(fresh.hf, { ended: end.signal, folder: folder.path })

  expect(blocks.length).toBeGreaterThan(0)
  for (const [i, { info, text }] of blocks.entries())
    if (info === 'text')
      expect(essenceOf(await outputOf(blocks[i - 1]?.text ?? '', folder.path, env))).toMatch(patternOf(text))
})

function outputOf(command: string, cwd: string, env: Record<string, string>): Promise<string> {
  const options = { cwd, env: { ...process.env, FORCE_COLOR: undefined, ...env } }
  return new Promise((resolve) => {
    execFile('sh', ['-c', `${NPX}\n${command}`], options, (_error, stdout) => resolve(stdout))
  })
}

/** Removes what differs between runs and terminals: the database, ids, numbers with their units, and line breaks. */
function essenceOf(output: string): string {
  return output
    .replace(/^postgres:.*/, '')
    .replace(/\b[\da-f]{8}(-[\da-f]{4,12})+/g, '#')
    .replace(/\d[\d.]*( (ms|s|min|bytes|kB|MB)\b)?/g, '#')
    .replace(/-{2,}/g, '-')
    .replace(/\s+/g, ' ')
    .trim()
}

/** In the page, `…` stands for any text. */
function patternOf(shown: string): RegExp {
  const escaped = essenceOf(shown).replace(/[$()*+.?[\\\]^{|}]/g, '\\$&')
  return new RegExp(`^${escaped.replace(/ ?… ?/g, '.*')}$`)
}
