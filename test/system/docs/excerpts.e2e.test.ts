/**
 * Runs the programs of the manual that show no output, because they are a part of an application. Each gets the rest
 * of that application here, and then has to print what it has done.
 * @module-tag slow
 */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshHoldfast } from '#support/fresh-holdfast'
import { readBlocks } from './blocks.ts'
import { EXCERPTS } from './excerpts.ts'

/** Every program can call these. `rows` returns the first column of a query, as one line. */
const HELPERS = `
import { setTimeout as pause } from 'node:timers/promises'
import { holdfast as connectAgain } from 'holdfast'
const observer = connectAgain(process.env.DATABASE_URL)
const rows = async (text) => (await observer.transaction((tx) => tx.query(text))).map((row) => Object.values(row)[0]).join()
async function waitFor(read) {
  for (;;) {
    const value = await read()
    if (value) return value
    await pause(20)
  }
}
async function urlOf(server) {
  await waitFor(() => server.listening)
  return \`http://127.0.0.1:\${server.address().port}\`
}`

it.each(EXCERPTS)('$page: $what', async ({ page, block, packages = [], tables = [], ...program }) => {
  await using fresh = await freshHoldfast('postgres')
  for (const table of tables) await fresh.query(table)
  using folder = tempFolder('excerpt')
  linkPackages(folder.path, 'pg', 'zod', ...packages)
  writeFileSync(folder.file('package.json'), '{ "type": "module" }\n')

  const all = readBlocks(readFileSync(join(root, `docs/${page}.md`), 'utf8'))
  const found = all.filter(({ text }) => text.includes(block))
  expect(found, block).toHaveLength(1)
  let text = found[0]?.text ?? ''
  for (const [from, to] of program.replace ?? []) {
    expect(text).toContain(from)
    text = text.replace(from, () => to)
  }
  writeFileSync(
    folder.file('main.ts'),
    [HELPERS, program.before, text, program.after, 'process.exit()'].join('\n'),
  )

  const run = spawnSync(process.execPath, ['main.ts'], {
    cwd: folder.path,
    env: { ...process.env, DATABASE_URL: fresh.url, FORCE_COLOR: undefined },
    encoding: 'utf8',
    timeout: 100_000,
  })
  expect(run.status, run.stderr).toBe(0)
  expect(run.stdout.trimEnd().split('\n')).toEqual(program.prints)
})
