/** Plays the tutorial in a temporary folder. You do not need this file if you copy the example. */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const SERVICES = ['orders', 'payments', 'stock']
const CLI = fileURLToPath(new URL('cli/main.js', import.meta.resolve('holdfast')))
const fileOf = (name: string) => fileURLToPath(new URL(`${name}.js`, import.meta.url))

const cwd = realpathSync(mkdtempSync(join(tmpdir(), 'holdfast-microservices-')))
const running = new Map<string, ChildProcess>()
process.once('exit', () => {
  for (const child of running.values()) child.kill('SIGKILL')
  rmSync(cwd, { recursive: true, force: true, maxRetries: 5 })
})
process.once('SIGINT', () => process.exit(130)).once('SIGTERM', () => process.exit(143))

console.log('Starting orders, payments and stock, each with its own database.')
await writeEnvFile()
await Promise.all(SERVICES.map(start))

console.log('\n1. An order is charged, reserved and shipped.\n')
print(await node(fileOf('buy'), 'order-1', 'book'))

console.log('\n2. Lamps are sold out, so the charge is refunded. "holdfast find" shows it.\n')
print(await node(fileOf('buy'), 'order-2', 'lamp'))
print(await find('order-2'))

console.log('\n3. The stock service stops. The next order is charged, and then waits.\n')
await stop('stock')
const third = node(fileOf('buy'), 'order-3', 'book')
let found = ''
while (!found.includes('retrying')) found = await find('order-3')
print(found)

console.log('\n4. The stock service starts again, and the order continues.\n')
await start('stock')
print(await third)

await Promise.all(SERVICES.map(stop))
console.log('\nRead next: docs/services/saga-tutorial.md')

/** Gives each service a free port. */
async function writeEnvFile(): Promise<void> {
  const lines = [`SERVICE_TOKEN=${randomUUID()}`]
  const servers = []
  for (const name of SERVICES) {
    const server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    lines.push(`${name.toUpperCase()}_PORT=${(server.address() as AddressInfo).port}`)
    servers.push(server)
  }
  await Promise.all(servers.map((server) => once(server.close(), 'close')))
  writeFileSync(join(cwd, '.env'), lines.join('\n'))
}

async function start(name: string): Promise<void> {
  const child = spawn(process.execPath, [fileOf(name)], { cwd })
  running.set(name, child)
  let log = ''
  child.stderr.on('data', (text) => (log += text))
  child.once('close', () => {
    if (!child.killed) throw new Error(`${name} has ended unexpectedly:\n${log}`)
  })
  await once(child.stdout, 'data')
}

async function stop(name: string): Promise<void> {
  const child = running.get(name)
  if (child?.kill()) await once(child, 'close')
}

async function node(...args: string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, args, { cwd })).stdout
}

async function find(id: string): Promise<string> {
  const output = await node(CLI, 'find', id, ...SERVICES.flatMap((name) => ['--store', `sqlite:${name}.db`]))
  return output.replaceAll(cwd + sep, '')
}

/** Indents the text, and wraps it within 80 columns. */
function print(text: string): void {
  for (const line of text.trimEnd().split('\n')) {
    const parts = line.match(/.{1,72}(?: |$)/g) ?? []
    console.log(`   ${parts.map((part) => part.trimEnd()).join('\n       ')}`.trimEnd())
  }
}
