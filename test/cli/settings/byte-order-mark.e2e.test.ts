/** Editors on Windows can begin a text file with a byte-order mark. Requires a build. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { linkPackages } from '#support/checkout'
import { tempFolder } from '#support/files'
import { until } from '#support/wait'
import { formatOf } from '../../../src/cli/loader/decorators/compile.ts'
import { main, runHoldfast } from '../process.ts'

function projectWith(files: Record<string, string>) {
  const folder = tempFolder('byte-order-mark')
  onTestFinished(folder.remove)
  for (const [name, text] of Object.entries(files)) writeFileSync(folder.file(name), `\uFEFF${text}\r\n`)
  return folder
}

it('finds the connection string in the first line of .env', async () => {
  const folder = projectWith({ '.env': 'HOLDFAST_STORE=sqlite:shop.db' })
  expect(await runHoldfast(['migrate'], { cwd: folder.path })).toMatchObject({ code: 0, err: '' })
  expect(existsSync(folder.file('shop.db'))).toBe(true)
})

it.each([
  ['the first variable of .env', {}, 'saved.db'],
  ['a variable of the environment instead of the one in .env', { SHOP_FILE: 'given.db' }, 'given.db'],
])('gives the configuration file %s', async (_, env, file) => {
  const folder = projectWith({
    '.env': 'SHOP_FILE=saved.db',
    'holdfast.config.mjs': `import { holdfast } from 'holdfast'
      const hf = holdfast('sqlite:' + process.env.SHOP_FILE)
      export default hf.worker([hf.job('mail', () => {})])`,
  })
  linkPackages(folder.path)
  expect(await runHoldfast(['migrate'], { cwd: folder.path, env })).toMatchObject({ code: 0, err: '' })
  expect(existsSync(folder.file(file))).toBe(true)
})

it('serves with the settings of holdfast.json and .env', async () => {
  const folder = projectWith({
    '.env': 'SHOP_FILE=shop.db',
    'holdfast.json': `{ "store": "sqlite:\${SHOP_FILE}", "listen": { "port": 0, "token": "unauthenticated" } }`,
  })
  const child = spawn(process.execPath, [main, 'serve', '--migrate'], { cwd: folder.path })
  const closed = once(child, 'close')
  let log = ''
  child.stderr.on('data', (data) => (log += String(data)))
  try {
    await until(() => child.exitCode !== null || log.includes('listening for Thrift'))
  } finally {
    child.kill()
    await closed
  }
  expect(log).toContain('listening for Thrift')
  expect(existsSync(folder.file('shop.db'))).toBe(true)
})

it('reads the module format from package.json', () => {
  const folder = projectWith({ 'package.json': '{ "type": "module" }' })
  expect(formatOf(folder.file('holdfast.config.ts'))).toBe('module')
})
