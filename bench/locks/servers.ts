import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { until } from '../lib/clients.ts'
import { freePort } from '../lib/server.ts'

export interface RunningServer {
  readonly url: string
  stop(): void
}

/**
 * Uses HOLDFAST_BENCH_REDIS_URL, or starts an in-memory Redis. Returns undefined if Redis is not installed.
 */
export async function startRedis(): Promise<RunningServer | undefined> {
  const given = process.env.HOLDFAST_BENCH_REDIS_URL
  if (given) return { url: given, stop: () => {} }
  const port = await freePort()
  return start('redis-server', ['--bind', '127.0.0.1', '--port', `${port}`, '--save', ''], port, 'redis')
}

/** Uses HOLDFAST_BENCH_ETCD_URL, or starts one etcd node. Returns undefined if etcd is not installed. */
export async function startEtcd(): Promise<RunningServer | undefined> {
  const given = process.env.HOLDFAST_BENCH_ETCD_URL
  if (given) return { url: given, stop: () => {} }
  const [port, peerPort] = [await freePort(), await freePort()]
  const [url, peer] = [`http://127.0.0.1:${port}`, `http://127.0.0.1:${peerPort}`]
  const args = ['--listen-client-urls', url, '--advertise-client-urls', url, '--listen-peer-urls', peer]
  return start(
    'etcd',
    [
      ...args,
      '--initial-advertise-peer-urls',
      peer,
      '--initial-cluster',
      `default=${peer}`,
      '--log-level',
      'error',
    ],
    port,
    'http',
  )
}

const ZOOKEEPER_JAR = '/usr/share/java/zookeeper.jar'

/** Uses HOLDFAST_BENCH_ZOOKEEPER_URL, or starts Debian's ZooKeeper. Returns undefined if that is not installed. */
export async function startZookeeper(): Promise<RunningServer | undefined> {
  const given = process.env.HOLDFAST_BENCH_ZOOKEEPER_URL
  if (given) return { url: given, stop: () => {} }
  if (!existsSync(ZOOKEEPER_JAR)) return undefined
  const port = await freePort()
  const settings = `clientPort=${port}\nclientPortAddress=127.0.0.1\ndataDir=./data\ntickTime=2000\nadmin.enableServer=false\n`
  const args = ['-cp', ZOOKEEPER_JAR, 'org.apache.zookeeper.server.ZooKeeperServerMain', './zoo.cfg']
  const server = await start('java', args, port, 'zookeeper', { 'zoo.cfg': settings })
  return server && { ...server, url: `127.0.0.1:${port}` }
}

async function start(
  command: string,
  args: readonly string[],
  port: number,
  scheme: string,
  files: Readonly<Record<string, string>> = {},
): Promise<RunningServer | undefined> {
  const cwd = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text)
  const child: ChildProcess = spawn(command, args, { cwd, stdio: 'ignore' })
  let missing = false
  child.once('error', () => {
    missing = true
  })
  let listening = false
  const look = setInterval(() => {
    const socket = connect(port, '127.0.0.1')
    socket.once('connect', () => {
      listening = true
      socket.destroy()
    })
    socket.once('error', () => socket.destroy())
  }, 50)
  await until(command, () => listening || missing, 60_000)
  clearInterval(look)
  const stop = (): void => {
    child.kill('SIGKILL')
    rmSync(cwd, { recursive: true, force: true, maxRetries: 5 })
  }
  if (missing) {
    rmSync(cwd, { recursive: true, force: true })
    return undefined
  }
  return { url: `${scheme}://127.0.0.1:${port}`, stop }
}
