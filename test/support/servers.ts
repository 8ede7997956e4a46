/**
 * Provides brokers and lock servers for the tests. A URL in the environment takes priority. Otherwise, the
 * first test file that needs a server starts it, and all files share it until the run ends.
 */
import { execFileSync, spawn } from 'node:child_process'
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  writeFileSync,
} from 'node:fs'
import { connect } from 'node:net'
import { basename, delimiter, dirname, join } from 'node:path'
import { describe } from 'vitest'
import { RUN_FOLDER } from './files.ts'
import { freePorts, isListening } from './ports.ts'
import { until } from './wait.ts'

export type Server = { readonly url: string } | { readonly missing: string }

/** Describes a suite that needs `server`; without it the suite is skipped, with the reason in its title. */
export function describeWith(server: Server, title: string, suite: (url: string) => void): void {
  if ('url' in server) describe(title, () => suite(server.url))
  else describe.skip(`${title} (skipped: ${server.missing})`, () => suite(''))
}

/** A NATS server with JetStream. Its subjects and streams are shared: give them random names. */
export async function natsServer(): Promise<Server> {
  const given = process.env.HOLDFAST_TEST_NATS_URL
  if (given !== undefined) return { url: given }
  const binary = natsBinary()
  if (binary === undefined) return NO_NATS
  return await shared('nats', async (folder) => (await nats(folder, binary))())
}

/** A RabbitMQ node. Its queues and exchanges are shared: give them random names. */
export async function rabbitmqServer(): Promise<Server> {
  const given = process.env.HOLDFAST_TEST_RABBITMQ_URL
  if (given !== undefined) return { url: given }
  const binary = rabbitmqBinary()
  if (binary === undefined) return NO_RABBITMQ
  return await shared('rabbitmq', async (folder) => (await rabbitmq(folder, binary))())
}

/** A Redis without persistence. Its keys are shared: give them random names. */
export async function redisServer(): Promise<Server> {
  const given = process.env.HOLDFAST_TEST_REDIS_URL
  if (given !== undefined) return { url: given }
  const binary = findBinary('redis-server')
  if (binary === undefined) return NO_REDIS
  return await shared('redis', async (folder) => (await redis(folder, binary))())
}

/** One etcd node. Its keys are shared: give them random names. */
export async function etcdServer(): Promise<Server> {
  const given = process.env.HOLDFAST_TEST_ETCD_URL
  if (given !== undefined) return { url: given }
  const binary = findBinary('etcd')
  if (binary === undefined) return NO_ETCD
  return await shared('etcd', async (folder) => (await etcd(folder, binary))())
}

/** One ZooKeeper server; the URL is `host:port`. Its nodes are shared: give them random names. */
export async function zookeeperServer(): Promise<Server> {
  const given = process.env.HOLDFAST_TEST_ZOOKEEPER_URL
  if (given !== undefined) return { url: given }
  const java = findBinary('java')
  if (java === undefined || !existsSync(ZOOKEEPER_JAR)) return NO_ZOOKEEPER
  return await shared('zookeeper', async (folder) => (await zookeeper(folder, java))())
}

/** A server that is not shared. A test can kill it and restart it with the same port and data. */
export interface OwnServer {
  readonly url: string
  /** Contains the server's files. */
  readonly folder: string
  /** Sends SIGKILL to all processes of the server. */
  kill(): Promise<void>
  /** Stops the server in order, as an operator does. */
  stop(): Promise<void>
  start(): Promise<void>
}

/** Returns undefined if NATS is not installed. Never uses an external server, which tests must not kill. */
export async function ownNats(): Promise<OwnServer | undefined> {
  const binary = natsBinary()
  return binary === undefined ? undefined : own('nats', (folder) => nats(folder, binary))
}

export async function ownRabbitmq(): Promise<OwnServer | undefined> {
  const binary = rabbitmqBinary()
  return binary === undefined
    ? undefined
    : own('rabbitmq', (folder) => rabbitmq(folder, binary), quorumQueuesAreKnown)
}

export function rabbitmqctl({ folder }: OwnServer, ...args: string[]): void {
  const env = { ...process.env, ...JSON.parse(readFileSync(join(folder, 'env.json'), 'utf8')) }
  execFileSync(join(dirname(String(rabbitmqBinary())), 'rabbitmqctl'), args, { env, stdio: 'ignore' })
}

export async function ownRedis(args: readonly string[] = []): Promise<OwnServer | undefined> {
  const binary = findBinary('redis-server')
  return binary === undefined ? undefined : own('redis', (folder) => redis(folder, binary, args))
}

export async function ownEtcd(): Promise<OwnServer | undefined> {
  const binary = findBinary('etcd')
  return binary === undefined ? undefined : own('etcd', (folder) => etcd(folder, binary))
}

export async function ownZookeeper(): Promise<OwnServer | undefined> {
  const java = findBinary('java')
  return java === undefined ? undefined : own('zookeeper', (folder) => zookeeper(folder, java))
}

const NO_NATS = { missing: 'nats-server is not installed and HOLDFAST_TEST_NATS_URL is not set' }
const NO_RABBITMQ = { missing: 'rabbitmq-server is not installed and HOLDFAST_TEST_RABBITMQ_URL is not set' }

const natsBinary = (): string | undefined => findBinary('nats-server')
/** Bypasses Debian's wrapper script on the PATH, which would switch to another user. */
const rabbitmqBinary = (): string | undefined => findBinary('rabbitmq-server', ['/usr/lib/rabbitmq/bin'])

const NO_REDIS = { missing: 'redis-server is not installed and HOLDFAST_TEST_REDIS_URL is not set' }
const NO_ETCD = { missing: 'etcd is not installed and HOLDFAST_TEST_ETCD_URL is not set' }
const NO_ZOOKEEPER = { missing: 'zookeeper is not installed and HOLDFAST_TEST_ZOOKEEPER_URL is not set' }
/** The manifest of Debian's jar lists its dependencies, so the class path needs only this file. */
export const ZOOKEEPER_JAR = '/usr/share/java/zookeeper.jar'
/** Prepares `folder` and returns a function that starts or restarts the server. */
type Recipe = (folder: string) => Promise<() => Starting>

async function nats(folder: string, binary: string): Promise<() => Starting> {
  const [port = 0] = await freePorts(1)
  return () => ({
    url: `nats://127.0.0.1:${port}`,
    pid: launch(folder, binary, ['-js', '-a', '127.0.0.1', '-p', String(port), '-sd', folder]),
    ready: () => isListening(port),
  })
}

async function rabbitmq(folder: string, binary: string): Promise<() => Starting> {
  const [port = 0, distPort, epmdPort] = await freePorts(3)
  writeFileSync(join(folder, '.erlang.cookie'), 'holdfast-tests', { mode: 0o400 })
  writeFileSync(join(folder, 'enabled_plugins'), '[].\n')
  writeFileSync(join(folder, 'rabbitmq.conf'), `listeners.tcp.1 = 127.0.0.1:${port}\n`)
  const env = {
    HOME: folder,
    PATH: dirname(binary) + delimiter + process.env.PATH, // an installation may have its own Erlang
    ERL_EPMD_PORT: String(epmdPort),
    RABBITMQ_NODENAME: `holdfast-${port}@localhost`,
    RABBITMQ_DIST_PORT: String(distPort),
    RABBITMQ_CONFIG_FILE: join(folder, 'rabbitmq.conf'),
    RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'enabled_plugins'),
    RABBITMQ_MNESIA_BASE: join(folder, 'mnesia'),
    RABBITMQ_LOG_BASE: join(folder, 'log'),
    RABBITMQ_PID_FILE: join(folder, 'pid'),
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '+sbwt none +sbwtdcpu none +sbwtdio none', // no busy waiting
  }
  writeFileSync(join(folder, 'env.json'), JSON.stringify(env))
  return () => ({
    url: `amqp://guest:guest@127.0.0.1:${port}`,
    // Start epmd in the server's process group. Otherwise it becomes a daemon and outlives the tests.
    pid: launch(folder, '/bin/sh', ['-c', 'epmd -address 127.0.0.1 & exec "$0"', binary], env),
    ready: () => isListening(port),
  })
}

async function redis(folder: string, binary: string, args: readonly string[] = []): Promise<() => Starting> {
  const [port = 0] = await freePorts(1)
  return () => ({
    url: `redis://127.0.0.1:${port}`,
    pid: launch(folder, binary, [
      '--bind',
      '127.0.0.1',
      '--port',
      String(port),
      '--dir',
      folder,
      '--save',
      '',
      ...args,
    ]),
    ready: () => isListening(port),
  })
}

async function etcd(folder: string, binary: string): Promise<() => Starting> {
  const [port = 0, peerPort] = await freePorts(2)
  const [url, peer] = [`http://127.0.0.1:${port}`, `http://127.0.0.1:${peerPort}`]
  return () => ({
    url,
    pid: launch(folder, binary, [
      ...['--name', 'one', '--data-dir', join(folder, 'data'), '--log-level', 'error'],
      ...['--listen-client-urls', url, '--advertise-client-urls', url],
      ...[
        '--listen-peer-urls',
        peer,
        '--initial-advertise-peer-urls',
        peer,
        '--initial-cluster',
        `one=${peer}`,
      ],
    ]),
    ready: async () => (await fetch(`${url}/health`).catch(() => undefined))?.ok === true,
  })
}

async function zookeeper(folder: string, java: string): Promise<() => Starting> {
  const [port = 0] = await freePorts(1)
  mkdirSync(join(folder, 'data'), { recursive: true })
  writeFileSync(
    join(folder, 'zoo.cfg'),
    `tickTime=500\ndataDir=${join(folder, 'data')}\nclientPort=${port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\nmaxClientCnxns=0\n`,
  )
  return () => ({
    url: `127.0.0.1:${port}`,
    pid: launch(folder, java, [
      ...['-Xmx128m', '-cp', ZOOKEEPER_JAR, '-Dzookeeper.admin.enableServer=false'],
      ...['org.apache.zookeeper.server.ZooKeeperServerMain', join(folder, 'zoo.cfg')],
    ]),
    ready: () => servesZookeeper(port),
  })
}

/** Returns whether ZooKeeper is ready. It opens its port before it can serve requests. */
function servesZookeeper(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    let text = ''
    const socket = connect(port, '127.0.0.1', () => socket.write('srvr'))
    socket.setTimeout(1_000, () => socket.destroy())
    socket.on('data', (data) => {
      text += data.toString()
    })
    socket.on('error', () => {})
    socket.on('close', () => resolve(text.includes('Mode:')))
  })
}

/**
 * Returns whether RabbitMQ has written the names of all quorum queues to disk, which can take a few seconds.
 * Tests wait for this before they kill the server, because they need the queues after the restart.
 */
function quorumQueuesAreKnown(folder: string): boolean {
  const quorum = readdirSync(join(folder, 'mnesia'), { recursive: true, encoding: 'utf8' })
    .map((path) => join(folder, 'mnesia', path))
    .filter((path) => path.includes('/quorum/'))
  const list = quorum.find((path) => path.endsWith('names.dets'))
  const known = list === undefined ? '' : readFileSync(list, 'latin1')
  return quorum
    .filter((path) => path.endsWith('/config'))
    .every((path) => known.includes(basename(dirname(path))))
}

async function own(
  name: string,
  recipe: Recipe,
  mayBeKilled: (folder: string) => boolean = () => true,
): Promise<OwnServer> {
  const folder = mkdtempSync(join(runFolder(), `own-${name}-`))
  const launchIt = await recipe(folder)
  let running = launchIt()
  async function start(): Promise<void> {
    writeFileSync(join(folder, 'group'), String(running.pid))
    await until(running.ready, { intervalMs: 50, what: `${name} to start` })
  }
  const restart = (): Promise<void> => {
    running = launchIt()
    return start()
  }
  async function kill(): Promise<void> {
    await until(() => mayBeKilled(folder), { what: `${name} to have its state on disk` })
    process.kill(-running.pid, 'SIGKILL')
    await until(async () => !(await running.ready()), { what: `${name} to be gone` })
  }
  await start()
  return { url: running.url, folder, kill, stop: () => stopInOrder(running.pid), start: restart }
}

/** Sends SIGTERM to a server from `launch`, and waits for its end. Then kills the rest of its group, such as Erlang's epmd. */
export async function stopInOrder(pid: number): Promise<void> {
  process.kill(pid, 'SIGTERM')
  await until(() => hasEnded(pid), { intervalMs: 50, what: 'the server to stop' })
  if (!hasEnded(-pid)) process.kill(-pid, 'SIGKILL')
}

export function hasEnded(pid: number): boolean {
  try {
    return !process.kill(pid, 0)
  } catch {
    return true
  }
}

/** Kills every process group that `shared` started. */
export function stopSharedServers(runFolder: string): void {
  if (!existsSync(runFolder)) return
  for (const name of readdirSync(runFolder)) {
    const pidFile = join(runFolder, name, 'group')
    if (!existsSync(pidFile)) continue
    try {
      process.kill(-Number(readFileSync(pidFile, 'utf8')), 'SIGKILL')
    } catch {
      // The server has already exited.
    }
  }
}

interface Starting {
  readonly url: string
  readonly pid: number
  readonly ready: () => Promise<boolean>
}

/** Starts a server once per run. The process that creates the folder starts it, and other processes wait. */
export async function shared(name: string, start: (folder: string) => Promise<Starting>): Promise<Server> {
  const folder = join(runFolder(), name)
  const answerFile = join(folder, 'answer.json')
  try {
    mkdirSync(folder)
  } catch {
    await until(() => existsSync(answerFile), {
      what: `${name}, which another test file starts`,
    })
    return JSON.parse(readFileSync(answerFile, 'utf8')) as Server
  }
  const answer = (server: Server): Server => {
    writeFileSync(`${answerFile}.new`, JSON.stringify(server))
    renameSync(`${answerFile}.new`, answerFile)
    return server
  }
  try {
    const { url, pid, ready } = await start(folder)
    writeFileSync(join(folder, 'group'), String(pid))
    await until(ready, { intervalMs: 50, what: `${name} to start` })
    return answer({ url })
  } catch (error) {
    return answer({ missing: `${name} is installed but did not start: ${String(error)}` })
  }
}

export function runFolder(): string {
  const folder = process.env[RUN_FOLDER]
  if (folder === undefined)
    throw new Error('unit tests cannot use servers; give the test file the suffix .db, .fault or .e2e')
  return folder
}

/** Starts a command in a new process group, which outlives this worker and can be killed as a whole. */
export function launch(
  folder: string,
  command: string,
  args: readonly string[],
  env: Record<string, string> = {},
): number {
  const log = openSync(join(folder, 'output.log'), 'a')
  const child = spawn(command, args, {
    cwd: folder,
    detached: true,
    env: { ...process.env, ...env },
    stdio: ['ignore', log, log],
  })
  child.on('error', () => {}) // the caller reports that the server did not become ready
  child.unref()
  return child.pid ?? 0
}

/** HOLDFAST_TEST_SERVERS_PATH names a folder with other versions of the servers. */
export function findBinary(name: string, preferred: readonly string[] = []): string | undefined {
  const { HOLDFAST_TEST_SERVERS_PATH: first = [], PATH = '' } = process.env
  const folders = [first, preferred, PATH.split(delimiter), '/usr/sbin', '/sbin'].flat()
  return folders.map((folder) => join(folder, name)).find(isExecutable)
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return true
  } catch {
    return false
  }
}
