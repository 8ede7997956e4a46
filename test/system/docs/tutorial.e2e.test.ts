/**
 * Follows docs/get-started/first-outbox.md: saves each file, runs each command, and checks the output.
 * A word after `sh` in the opening fence controls how a block runs:
 * - `background`: the command keeps running.
 * - `fails`: the command must fail.
 * - `kill FILE`: the process that runs FILE is killed first.
 * - `server`: the block is skipped, because the test already has a server.
 */

import { type ChildProcess, spawn } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'
import { readBlocks } from './blocks.ts'

const page = readFileSync(join(root, 'docs/get-started/first-outbox.md'), 'utf8')
const POSTGRES = 'postgres://postgres:postgres@127.0.0.1:54329/postgres'

interface Running {
  readonly child: ChildProcess
  output: string
}

const folder = tempFolder('tutorial')
const running = new Map<string, Running>()
const everStarted: Running[] = []
afterAll(async () => {
  for (const name of running.keys()) await stop(name, 'SIGKILL')
  folder.remove()
})

it('leads from an empty folder to a working outbox', async () => {
  await using database = await freshDatabase()
  const blocks = readBlocks(page.replaceAll(POSTGRES, database.url))
  expect(blocks.length).toBeGreaterThan(20)
  prepareFolder()
  let lastOutput = ''
  for (const block of blocks) {
    const [language = '', how = '', what = ''] = block.info.split(' ')
    if (language === 'ts' && block.file !== 'server.ts')
      writeFileSync(folder.file(block.file ?? ''), block.text)
    if (language === 'text') await expectToSee(block.text, lastOutput)
    if (language !== 'sh' || how === 'server') continue
    if (how === 'kill') await stop(what, 'SIGKILL')
    for (const line of block.text.split('\n')) lastOutput = (await followLine(line, how)) ?? lastOutput
  }
  const tickets = everStarted
    .map(({ output }) => output)
    .join('')
    .match(/cooking .*/g)
  expect(tickets).toEqual(
    ['soup for order-1', 'curry for order-2', 'bread for order-3', 'pie for order-4'].map(
      (t) => `cooking ${t}`,
    ),
  )
  // Ctrl-C stops the consumer, and nothing else keeps the process alive.
  expect(await stop('kitchen.ts', 'SIGINT')).toBe(0)
})

/** Runs one line of a shell block. Returns its output, unless it is skipped or runs in the background. */
async function followLine(line: string, how: string): Promise<string | undefined> {
  if (/^(mkdir|npm) /.test(line)) return undefined
  if (how === 'background') {
    await start(line)
    return undefined
  }
  const { code, output } = await run(line)
  expect(`${line}\n${code === 0 ? 'succeeds' : `fails: ${output}`}`).toMatch(
    how === 'fails' ? /\nfails: / : /\nsucceeds$/,
  )
  if (how === 'fails') expect(output).toContain('CONSTRAINT_VIOLATED')
  return output
}

/** Simulates `npm install` with symlinks. */
function prepareFolder(): void {
  writeFileSync(folder.file('package.json'), '{ "type": "module" }\n')
  linkPackages(folder.path, 'pg', 'zod')
}

/** Expects `text` in the output of the kitchen process or of the last command. Ignores durations. */
async function expectToSee(text: string, lastOutput: string): Promise<void> {
  if (/^(cooking|the kitchen)/.test(text)) {
    const kitchen = running.get('kitchen.ts')
    await until(() => kitchen?.output.includes(text), {
      what: `the kitchen to print "${text}"`,
    })
    return
  }
  const plain = (s: string): string => s.replaceAll(/\d+(\.\d)? (ms|s)\b/g, 'AGE').replaceAll(/ +/g, ' ')
  expect(plain(lastOutput)).toContain(plain(text))
}

function command(line: string): string[] {
  const [start, program = '', ...args] = line.split(' ')
  if (start === 'node') return [program, ...args]
  expect([start, program]).toEqual(['npx', 'holdfast'])
  return [join(root, 'dist/cli/main.js'), ...args]
}

async function run(line: string): Promise<{ code: number | null; output: string }> {
  const child = spawn(process.execPath, command(line), { cwd: folder.path })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (output += String(data)))
  const code = await new Promise<number | null>((resolve) => child.once('close', resolve))
  return { code, output }
}

async function start(line: string): Promise<void> {
  const name = line.split(' ').at(-1) ?? ''
  await stop(name, 'SIGINT')
  const child = spawn(process.execPath, command(line), { cwd: folder.path })
  const started: Running = { child, output: '' }
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (data) => {
      started.output += String(data)
    })
  }
  running.set(name, started)
  everStarted.push(started)
}

/** Returns the exit code, null if the signal killed the process, or undefined if it was not running. */
async function stop(name: string, signal: NodeJS.Signals): Promise<number | null | undefined> {
  const child = running.get(name)?.child
  if (child === undefined || child.exitCode !== null || child.signalCode !== null) return undefined
  const closed = new Promise<number | null>((resolve) => child.once('close', resolve))
  child.kill(signal)
  return closed
}
