/** The code blocks of "Grow your system". */
import { execFile } from 'node:child_process'
import { existsSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { root } from '#support/checkout'
import { readBlocks } from './blocks.ts'

export const GUIDE = readFileSync(join(root, 'docs/scaling/grow-your-system.md'), 'utf8')
export const GUIDE_BLOCKS = readBlocks(GUIDE)

export function scriptWith(words: string): string {
  const block = GUIDE_BLOCKS.find(({ text }) => text.includes(words))
  if (block === undefined) throw new Error(`the guide has no block with "${words}"`)
  return block.text
}

export const SEQUENCES_SQL = scriptWith('setval')

/** Runs TypeScript in an application's folder, outside UTC, and returns its output. `SHOP` is the new database. */
export async function runScript(text: string, cwd: string, SHOP: string): Promise<string> {
  if (!existsSync(join(cwd, 'node_modules')))
    symlinkSync(join(root, 'node_modules'), join(cwd, 'node_modules'))
  writeFileSync(join(cwd, 'package.json'), '{ "type": "module" }')
  writeFileSync(join(cwd, 'script.ts'), text)
  const env = { ...process.env, SHOP, TZ: 'America/New_York' }
  return (await promisify(execFile)(process.execPath, ['script.ts'], { cwd, env })).stdout
}
