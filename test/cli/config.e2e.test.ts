/** Runs commands in a project with a holdfast.config file. Requires a build. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { main, runHoldfast } from './process.ts'

const CONFIG = `import { holdfast } from 'holdfast'
const hf = holdfast(process.env.SHOP_URL)
const Any = { '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value }) } }
const orders = hf.topic('orders', { events: { placed: Any }, key: () => 'k' })
const forgotten = hf.topic('invoices', { events: { sent: Any }, key: () => 'k' })
const checkout = hf.saga('checkout', async () => {})
const tick = hf.cron('tick', '* * * * * *', async (tx) => {
  await orders.publish(tx, 'placed', 1)
  await forgotten.publish(tx, 'sent', 1)
  await checkout.start(tx, undefined)
})
export default hf.worker([tick, orders.consumer('mail', { placed: () => console.log('handled') })])`

it.each([
  ['sqlite', 'module'],
  ['postgres', 'commonjs'],
])('uses the database and the worker of holdfast.config.ts, on %s in a %s package', async (kind, type) => {
  using folder = tempFolder('config')
  await using database = kind === 'postgres' ? await freshDatabase() : undefined
  mkdirSync(folder.file('node_modules'))
  linkPackages(folder.path)
  symlinkSync(join(root, 'node_modules/tsx'), folder.file('node_modules/tsx'))
  writeFileSync(folder.file('package.json'), JSON.stringify({ type }))
  writeFileSync(folder.file('.env'), `SHOP_URL=${database?.url ?? 'sqlite:shop.db'}\n`)
  writeFileSync(folder.file('holdfast.config.ts'), CONFIG)
  const run = (line: string) => runHoldfast(line.split(' '), { cwd: folder.path })

  const name = database === undefined ? 'shop.db' : new URL(database.url).pathname.slice(1)
  expect(await run('migrate')).toEqual({ code: 0, out: expect.stringContaining(name), err: '' })
  const worker = spawn(process.execPath, [main, 'worker'], { cwd: folder.path })
  onTestFinished(() => void worker.kill('SIGKILL'))
  let output = ''
  for (const stream of [worker.stdout, worker.stderr]) stream.on('data', (data) => (output += String(data)))
  await expect.poll(() => output, { timeout: 60_000 }).toContain('handled')
  await expect.poll(() => output, { timeout: 60_000 }).toContain('consumer:orders/mail')
  worker.kill('SIGTERM')
  expect(await once(worker, 'close')).toEqual([0, null])

  expect(await run('worker --drain')).toMatchObject({ code: 0, out: expect.stringContaining('drained') })
  const { out } = await run('status')
  expect(out).toContain('in the topic "invoices", and no consumer reads it')
  expect(out).toContain('no worker runs the saga "checkout"')
  expect(await run('doctor')).toMatchObject({ code: 0, err: '' })

  writeFileSync(folder.file('holdfast.config.ts'), 'throw new Error("loaded")')
  expect(await run(`route --store ${database?.url ?? 'sqlite:shop.db'}`)).toMatchObject({ code: 0, err: '' })
})
