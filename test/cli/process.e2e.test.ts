/** Runs the command line as a process, to test pipes, streams and driver loading. Requires a build. */

import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { main, type ProcessOptions, runHoldfast } from './process.ts'

const folder = tempFolder('cli-process')
const store = `sqlite:${folder.file('shop.db')}`
afterAll(folder.remove)

beforeAll(() => {
  expect(existsSync(main), 'dist is built: npm run build').toBe(true)
})

const run = (args: readonly string[], options: ProcessOptions = {}) =>
  runHoldfast(args, { cwd: folder.path, ...options })

it('the CLI prints only its result, and nothing on stderr', async () => {
  const migrated = await run(['migrate', '--store', store])
  expect(migrated).toEqual({ code: 0, out: expect.stringMatching(/version 1/), err: '' })
  const { code, out, err } = await run(['status', '--json'], { env: { HOLDFAST_STORE: store } })
  expect({ code, err }).toEqual({ code: 0, err: '' })
  expect(out.trim().split('\n')).toHaveLength(1)
  expect(JSON.parse(out)).toMatchObject({ ok: true })
})

it('exits with 0 if the output pipe is closed', async () => {
  expect(await run(['migrate', '--print', '--store', store], { closeOutput: true })).toEqual({
    code: 0,
    out: '',
    err: '',
  })
})

it('uses no colour in a pipe', async () => {
  const { out } = await run(['doctor', '--store', store])
  expect(out).toMatch(/^ {2}ok /m)
  expect(out).not.toContain('\u001b')
})

it.each(['module', 'commonjs'])('reads the sagas of a TypeScript module of a "%s" package', async (type) => {
  const cwd = folder.file(`sagas-${type}`)
  mkdirSync(join(cwd, 'node_modules'), { recursive: true })
  linkPackages(cwd)
  symlinkSync(join(root, 'node_modules/tsx'), join(cwd, 'node_modules/tsx'))
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ type }))
  writeFileSync(
    join(cwd, 'sagas.ts'),
    `import { holdfast } from 'holdfast'
     enum Step { charge = 'charge' }
     export const order = holdfast('sqlite::memory:').saga('order', async (s, n: number): Promise<void> => { await s.step(Step.charge, n, () => n) })`,
  )
  const { code, out, err } = await run(
    ['sagas', 'check-upgrade', '--module', 'sagas.ts', '--store', store, '--json'],
    { cwd },
  )
  expect({ code, err }).toEqual({ code: 0, err: '' })
  expect(JSON.parse(out)).toMatchObject({ checked: 0 })
})

it('checks an upgrade with the worker of holdfast.config.mjs, and shows a stuck saga as stuck', async () => {
  const cwd = folder.file('configured')
  mkdirSync(join(cwd, 'node_modules'), { recursive: true })
  linkPackages(cwd, 'libsql')
  writeFileSync(
    join(cwd, 'holdfast.config.mjs'),
    `import { holdfast, silentLog } from 'holdfast'
     const hf = holdfast('sqlite:app.db', { log: silentLog })
     const order = hf.saga('order', async (s) => { await s.pivot('charge', () => {}); throw new Error('a bug') })
     await hf.migrate()
     await order.start(hf, undefined, { id: 'a' })
     const mail = hf.job('mail', () => {})
     await mail.start(hf, undefined, { id: 'b', delayMs: 86_400_000 })
     export default hf.worker([order, mail])`,
  )
  await run(['worker', '--drain'], { cwd })
  const { code, out } = await run(['sagas', 'check-upgrade'], { cwd })
  expect([code, out.trim()]).toEqual([0, '1 saga and 1 job replayed, 0 would break'])
  expect((await run(['status'], { cwd })).out).toContain('STUCK: 1 saga of "order"')
})

it('points to the script for NestJS if the module of check-upgrade exports no saga', async () => {
  const module = folder.file('app.module.mjs')
  writeFileSync(module, 'export class AppModule {}')
  const { code, err } = await run(['sagas', 'check-upgrade', '--module', module, '--store', store])
  const [, page = '', anchor] = /(docs\S+\.md)#([\w-]+)/.exec(err) ?? []
  expect([code, anchor]).toEqual([64, 'check-an-upgrade'])
  expect(readFileSync(join(root, page), 'utf8')).toContain('## Check an upgrade\n')
})

describe('without installed drivers', () => {
  const installed = join(folder.path, 'bare/node_modules/holdfast')
  const file = join(installed, 'dist/cli/main.js')
  const cwd = join(folder.path, 'bare')
  beforeAll(() => {
    mkdirSync(installed, { recursive: true })
    cpSync(join(root, 'dist'), join(installed, 'dist'), { recursive: true })
    cpSync(join(root, 'package.json'), join(installed, 'package.json'))
    for (const dependency of [
      'ansi-regex',
      'commander',
      'croner',
      'get-east-asian-width',
      'string-width',
      'strip-ansi',
      'valibot',
    ])
      cpSync(join(root, 'node_modules', dependency), join(cwd, 'node_modules', dependency), {
        recursive: true,
      })
  })

  it('names the package for PostgreSQL', async () => {
    const { code, err } = await run(['status', '--store', 'postgres://me@127.0.0.1:1/x'], { file, cwd })
    expect({ code, err }).toEqual({
      code: 2,
      err: 'holdfast: the driver for PostgreSQL is not installed: run "npm install pg"\n',
    })
  })

  it('uses node:sqlite', async () => {
    const { code, err } = await run(['migrate', '--store', 'sqlite:x.db'], { file, cwd })
    expect({ code, err }).toEqual({ code: 0, err: '' })
  })

  it('still prints help and SQL', async () => {
    expect((await run(['--help'], { file, cwd })).code).toBe(0)
    expect((await run(['migrate', '--print', '--store', 'postgres://'], { file, cwd })).code).toBe(0)
  })
})
