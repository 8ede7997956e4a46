/**
 * Ada is paused beyond her lease, between a read and a write, and Bob takes over. This happens three times: under a lock
 * without and with fencing, and to a leader. Exits with 1 unless Bob's deposit is lost in exactly the run without fencing.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { holdfast } from 'holdfast'
import type { Part } from './holder.ts'

const USAGE = `Usage: npm run example -- locks [--locks URL]

URL is redis://HOST:PORT, etcd://HOST:PORT or zookeeper://HOST:PORT.
Without it, the locks are rows in a temporary SQLite file.`

const locksUrl = await readLocksUrl(process.argv.slice(2))
const folder = mkdtempSync(join(tmpdir(), 'holdfast-locks-'))
const holders: ChildProcess[] = []
process.once('exit', () => {
  for (const holder of holders) holder.kill()
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
})
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130))

console.log('An account has 100. Two processes deposit into it: ada 10, and bob 50.')
console.log(`Their locks are in ${locksUrl === undefined ? 'SQLite' : new URL(locksUrl).host}.`)
for (const [role, isFenced] of [
  ['lock', false],
  ['lock', true],
  ['leader', true],
] as const) {
  console.log(`\nA ${role} ${isFenced ? 'with' : 'without'} fencing`)
  const balance = await play(role, isFenced)
  const isLost = balance < 150
  console.log(`  The balance is ${balance}. Bob's deposit is ${isLost ? 'LOST' : 'safe'}.`)
  if (isLost === isFenced) process.exitCode = 1
}
console.log(`
A lease cannot stop a paused process. Each holder gets a higher fencing token,
and under \`withLock\` the database rejects the lower one. Ada can then try again.

Read next: examples/locks/holder.ts`)

/** Runs Ada and Bob on a new account, and returns its final balance. */
async function play(role: Part['role'], isFenced: boolean): Promise<number> {
  const store = `sqlite:${join(folder, `${role}-${isFenced}.db`)}`
  const hf = holdfast(store)
  await hf.migrate()
  await hf.transaction((tx) => tx.execute('create table account as select 100 as balance'))

  const scene = { role, isFenced, store, locksUrl }
  const ada = start({ ...scene, name: 'ada', amount: 10, isPaused: true })
  await once(ada, 'message')
  await once(start({ ...scene, name: 'bob', amount: 50, isPaused: false }), 'exit')
  ada.stdin?.end()
  await once(ada, 'exit')

  const [account] = await hf.transaction((tx) => tx.query('select balance from account'))
  await hf.close()
  return Number(account?.balance)
}

function start(part: Part): ChildProcess {
  const holder = fork(new URL('holder.js', import.meta.url), [JSON.stringify(part)], {
    stdio: ['pipe', 'inherit', 'inherit', 'ipc'],
  })
  holders.push(holder)
  return holder.once('exit', (code) => code === 0 || exit(1, `locks: ${part.name}'s process has failed`))
}

async function readLocksUrl(args: readonly string[]): Promise<string | undefined> {
  if (args.length === 0) return undefined
  if (args.includes('--help')) exit(0, USAGE)
  const url = /^--locks[ =]((?:redis|etcd|zookeeper):\/\/\S+)$/.exec(args.join(' '))?.[1] ?? ''
  if (!URL.canParse(url) || new URL(url).port === '') exit(64, USAGE)
  const { host, hostname, port } = new URL(url)
  const probe = connect(Number(port), hostname)
  await once(probe, 'connect').catch(() => exit(1, `locks: could not connect to ${host}; start the server`))
  probe.destroy()
  return url
}

function exit(code: number, message: string): never {
  console[code === 0 ? 'log' : 'error'](message)
  process.exit(code)
}
