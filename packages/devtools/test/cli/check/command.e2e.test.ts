/** Tests `holdfast check`. It needs the build, because the command starts a child process. */
import { spawn } from 'node:child_process'
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { gzipSync } from 'node:zlib'
import { afterAll, expect, it } from 'vitest'
import { tempFolder } from '../../../../../test/support/files.ts'
import { runCli } from '../../../../holdfast/src/cli/run-cli.ts'

const main = fileURLToPath(new URL('../../../../holdfast/dist/cli/main.js', import.meta.url))
const folder = tempFolder('cli-check')
afterAll(folder.remove)

interface Ended {
  readonly code: number | null
  readonly out: string
  readonly err: string
}

const importTools = () => import(fileURLToPath(new URL('../../../dist/cli/index.js', import.meta.url)))
const home = process.cwd()
process.chdir(folder.path)
afterAll(() => process.chdir(home))

/** Runs the command in this process, which avoids the start-up time of Node. */
async function check(...args: string[]): Promise<Ended> {
  let [out, err] = ['', '']
  const io = {
    out: (text: string) => {
      out += text
    },
    err: (text: string) => {
      err += text
    },
    colour: false,
    env: process.env,
  }
  const code = await runCli(['check', ...args], io, { importTools })
  return { code, out, err }
}

/** Runs the command as a process with `input` on its standard input. */
async function checkInput(input: string | Uint8Array, ...args: string[]): Promise<Ended> {
  const child = spawn(process.execPath, [main, 'check', ...args], { cwd: folder.path })
  child.stdin.on('error', () => {}) // the command may exit without reading its input
  child.stdin.end(input)
  let [out, err] = ['', '']
  child.stdout.on('data', (data) => {
    out += String(data)
  })
  child.stderr.on('data', (data) => {
    err += String(data)
  })
  const code = await new Promise<number | null>((resolve) => child.once('close', resolve))
  return { code, out, err }
}

function file(name: string, text: string): string {
  const path = folder.file(name)
  writeFileSync(path, text)
  return path
}

const event = (process: number, type: string, f: string, value?: unknown): string =>
  `${JSON.stringify({ process, type, f, value })}\n`
const written = event(0, 'invoke', 'write', 1) + event(0, 'ok', 'write', 1) + event(1, 'invoke', 'read')
file('check.json', '{}')
const good = file('good.jsonl', written + event(1, 'ok', 'read', 1))
const bad = file('bad.jsonl', written + event(1, 'ok', 'read', null))
/**
 * A history that is slow to check: concurrent pushes of repeated values, followed by a pop that returns
 * "empty". The checker must try every order of the pushes.
 */
const hard = file(
  'hard.jsonl',
  [
    ...Array.from({ length: 24 }, (_, i) => event(i, 'invoke', 'push', i % 12)),
    ...Array.from({ length: 24 }, (_, i) => event(i, 'ok', 'push', i % 12)),
    event(0, 'invoke', 'pop'),
    event(0, 'ok', 'pop', null),
  ].join(''),
)

it('exits with 0 for a valid history', async () => {
  expect(await checkInput('', good, '--model', 'register')).toMatchObject({
    code: 0,
    out: expect.stringMatching(/^valid: 2 operations, model register/),
    err: '',
  })
})

it('reads a large history from a file or standard input, plain or compressed', async () => {
  // The history is longer than one chunk, and its only anomaly is in the last line.
  const lines: string[] = []
  for (let i = 0; i < 20_000; i++) {
    lines.push(event(i % 3, 'invoke', 'write', i), event(i % 3, 'ok', 'write', i))
  }
  const text = `${lines.join('')}${event(5, 'invoke', 'read')}${event(5, 'ok', 'read', 3)}`
  expect(text.length).toBeGreaterThan(2 ** 21)
  const large = file('large.jsonl', text)
  const packed = folder.file('large.jsonl.gz')
  writeFileSync(packed, gzipSync(text))
  const invalid = { code: 1, out: expect.stringContaining('line 40001  process 5  read → 3') }
  expect(await check(large, '--model', 'register')).toMatchObject(invalid)
  expect(await check(packed, '--model', 'register')).toMatchObject(invalid)
  expect(await checkInput(text, '-', '--model', 'register')).toMatchObject(invalid)
  expect(await checkInput(gzipSync(text), '-', '--model', 'register')).toMatchObject(invalid)
  writeFileSync(packed, gzipSync(text).subarray(0, 1000))
  expect(await check(packed, '--model', 'register')).toMatchObject({ code: 65, out: '' })
  expect(await checkInput('', '-', '--model', 'register')).toMatchObject({ code: 65 })
})

it('rejects the model bank for a format without transfers', async () => {
  const sessions = file('sessions.txt', 'w(x,1)\n-----\nr(x,1)\n')
  expect(await check(sessions, '--model', 'bank', '--format', 'text')).toMatchObject({ code: 64 })
})

it('exits with 1 for an invalid history, and reports it as JSON and HTML', async () => {
  const page = folder.file('report.html')
  const { code, out } = await check(bad, '--model', 'kv', '--json', '--html', page)
  expect(code).toBe(1)
  expect(JSON.parse(out)).toMatchObject({
    verdict: 'invalid',
    model: 'kv',
    operations: 2,
    anomalies: [{ type: 'nonlinearizable', explanation: expect.any(String), operations: expect.any(Array) }],
    seconds: expect.any(Number),
  })
  const html = readFileSync(page, 'utf8')
  expect(html).toContain('<svg')
  expect(html).not.toMatch(/https?:\/\/(?!www\.w3\.org)|<script|<link/)
})

it('exits with 2 if the search exceeds the timeout', async () => {
  const { code, out } = await check(hard, '--model', 'stack', '--timeout', '0.5', '--json')
  expect(code).toBe(2)
  expect(JSON.parse(out)).toMatchObject({
    verdict: 'unknown',
    reason: expect.stringMatching(/time .*is up/),
  })
})

it('exits with 2 if a custom model never returns', async () => {
  const model = file('stuck.mjs', 'export default { init: () => 0, step: () => { for (;;); } }')
  const { code, out } = await check(good, '--model', model, '--timeout', '0.5')
  expect({ code, out }).toEqual({
    code: 2,
    out: expect.stringMatching(/^unknown: .*\n {2}the time limit of 0.5 s is up/),
  })
})

it('exits with 2 if the search exceeds the memory limit', async () => {
  const { code, out } = await check(hard, '--model', 'stack', '--memory', '150', '--json')
  expect(code).toBe(2)
  expect(JSON.parse(out)).toMatchObject({
    verdict: 'unknown',
    reason: expect.stringMatching(/more than the 150 MB/),
  })
})

it.each([
  [[], /missing required argument .FILE./],
  [[good], /--model is missing/],
  [[good, '--model', 'nix'], /--model cannot be "nix"/],
  [[good, '--model', 'register', '--level', 'causal'], /level causal is for transactional models/],
  [
    [good, '--model', 'register', '--total', '5'],
    /a total is not supported by the model register, only by: bank/,
  ],
  [
    [good, '--model', 'rw-register', '--allow-duplicates'],
    /allowing duplicates is not supported by the model rw-.*, only by: delivery/,
  ],
  [[good, '--model', './none.mjs'], /none\.mjs cannot be read/],
  [[good, '--model', './check.json'], /check\.json exports no model|check\.json cannot be loaded/],
  [[good, '--model', 'register', '--timeout', 'soon'], /--timeout must be a number/],
  [
    [good, '--model', 'set', '--initial', '0'],
    /an initial value is not supported by the model .*, only by: register, cas-register, kv/,
  ],
  [
    [good, '--model', 'rw-register', '--initial', '0'],
    /an initial value is not supported by the model rw-register/,
  ],
  [[good, '--model', 'register', '--initial', 'x y'], /--initial must be JSON/],
  [[good, '--model', 'rw-register', '--level', 'PL-4'], /--level cannot be "PL-4"/],
  [[good, '--model', 'rw-register', '--level', 'constructor'], /--level cannot be "constructor"/],
  [['missing.jsonl', '--model', 'register'], /missing.jsonl cannot be read/],
] as [string[], RegExp][])('exits with 64 for the arguments %j', async (args, message) => {
  expect(await check(...args)).toEqual({ code: 64, out: '', err: expect.stringMatching(message) })
})

it('loads a TypeScript model, and exits with 64 if the module does not export a model', async () => {
  // Simulate a project that has tsx installed.
  symlinkSync(
    fileURLToPath(new URL('../../../../../node_modules', import.meta.url)),
    folder.file('node_modules'),
  )
  const model = file('any.ts', 'export default { init: (): number => 0, step: (state: number) => state }')
  expect((await checkInput('', good, '--model', model)).code).toBe(0)
  const none = file('none.ts', 'export default { init: () => 0 }')
  expect(await checkInput('', good, '--model', none)).toEqual({
    code: 64,
    out: '',
    err: expect.stringMatching(
      /none\.ts exports no model: the default export needs the functions init and step\n$/,
    ),
  })
})

it('reports that the model bank does not check the level', async () => {
  const bank = file('bank.jsonl', event(0, 'ok', 'read', { ada: 1, ben: 2 }))
  const { code, out } = await check(bank, '--model', 'bank', '--level', 'serializable')
  expect({ code, out }).toEqual({ code: 0, out: expect.stringMatching(/serializable was not checked/) })
})

it.each([
  ['{"process":0,"type":"invoke","f":"read"}\n{"process":', [], /line 2: not JSON/],
  ['{:process 0, :type :ok', [], /line 1: "}" is missing/],
  ['', [], /the history is empty/],
  ['Dear Sir', [], /cannot detect the format/],
  [
    '{"process":0,"type":"ok","f":"read"}',
    [],
    /line 1: found ok for read, but process 0 has no operation in flight/,
  ],
  ['{"process":0,"type":"invoke","f":"fly"}', [], /the model register has no operation "fly"/],
  ['r x 1', [], /contains transactions/],
] as [string, string[], RegExp][])('exits with 65 for the history %j', async (text, args, message) => {
  const path = file('malformed', text)
  expect(await check(path, '--model', 'register', ...args)).toEqual({
    code: 65,
    out: '',
    err: expect.stringMatching(message),
  })
})

it('checks transactions, and draws the cycle', async () => {
  const page = folder.file('cycle.html')
  const path = file('skew.txt', 'r x nil\nw y 1\n=====\nr y nil\nw x 1\n')
  const { code, out } = await check(path, '--model', 'rw-register', '--level', 'serializable', '--html', page)
  expect({ code, out }).toEqual({ code: 1, out: expect.stringMatching(/G2-item/) })
  expect(readFileSync(page, 'utf8')).toMatch(/marker-end/)
  expect((await check(path, '--model', 'rw-register', '--level', 'snapshot-isolation')).code).toBe(0)
})

it('accepts level aliases and an initial value', async () => {
  const path = file('skew.txt', 'r x nil\nw y 1\n=====\nr y nil\nw x 1\n')
  const at = async (level: string) => (await check(path, '--model', 'rw-register', '--level', level)).code
  expect([await at('PL-3'), await at('SNAPSHOT_ISOLATION')]).toEqual([1, 0])
  const first = file('first.jsonl', event(0, 'invoke', 'read') + event(0, 'ok', 'read', 0))
  expect((await check(first, '--model', 'register', '--initial', '0')).code).toBe(0)
  expect((await check(first, '--model', 'register')).code).toBe(1)
})

it('lets --initial null override the format, and rejects --initial for a custom model', async () => {
  const at = '{:process 0, :f :get, :key "k", :type'
  const log = file('kv.log', `${at} :invoke, :value nil}\n${at} :ok, :value ""}\n`)
  const kv = ['--model', 'kv', '--format', 'porcupine']
  expect((await check(log, ...kv)).code).toBe(0)
  expect((await check(log, ...kv, '--initial', 'null')).code).toBe(1)
  const model = file('any.mjs', 'export default { init: () => 0, step: () => 0 }')
  expect(await check(good, '--model', model, '--initial', '0')).toEqual({
    code: 64,
    out: '',
    err: expect.stringMatching(
      /an initial value is not supported by the model .*any\.mjs, only by: register, cas-register, kv/,
    ),
  })
})

it('allows negative balances only with --negative-balances', async () => {
  const read = (value: string): string => `{:process 0, :type :ok, :f :read, :value ${value}}\n`
  const path = file('bank.edn', read('{0 10, 1 0}') + read('{0 11, 1 -1}'))
  expect((await check(path, '--model', 'bank')).out).toMatch(/negative-balance/)
  expect((await check(path, '--model', 'bank', '--negative-balances')).code).toBe(0)
  expect((await check(good, '--model', 'register', '--negative-balances')).code).toBe(64)
})

it('detects that values are pairs of key and value', async () => {
  const path = file(
    'independent.jsonl',
    event(0, 'invoke', 'write', ['x', 1]) +
      event(0, 'ok', 'write', ['x', 1]) +
      event(0, 'invoke', 'read', ['y', null]) +
      event(0, 'ok', 'read', ['y', null]),
  )
  expect((await check(path, '--model', 'register')).code).toBe(0)
  expect((await check(path, '--model', 'register', '--no-independent')).code).toBe(1)
})
