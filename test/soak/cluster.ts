/** Two PostgreSQL servers under Patroni and etcd, behind one address. Replication starts asynchronous. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, existsSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import pg from 'pg'
import { freePorts } from '#support/ports'
import { debianPostgres } from '#support/postgres-server'
import { findBinary } from '#support/servers'
import { until } from '#support/wait'
import { debianFolders } from '../../devtools/src/postgres/binaries.ts'

const SLOWLY = { intervalMs: 500, deadlineMs: 300_000 }

export class Cluster {
  readonly #folder: string
  readonly #etcdUrl: string
  /** The primary, then the standby. */
  readonly #nodes: Node[] = []
  readonly #router = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: '127.0.0.1', port: this.#nodes[0]?.port ?? 0, noDelay: true })
    pipeline(client, server, client, () => {})
  })
  #started = 0
  #pausedSender: number | undefined

  constructor(folder: string, etcdUrl: string) {
    this.#folder = folder
    this.#etcdUrl = etcdUrl
  }

  /**
   * The URL of the primary. During a failover, the same URL leads to the standby, which is read-only until it
   * is promoted.
   */
  get url(): string {
    return urlOf((this.#router.address() as AddressInfo).port)
  }

  get standbyUrl(): string {
    return urlOf((this.#nodes[1] as Node).port)
  }

  async start(): Promise<void> {
    await once(this.#router.listen(0, '127.0.0.1'), 'listening')
    await this.#addNode()
    await this.#untilWritable()
  }

  async addStandby(): Promise<void> {
    const { apiPort } = await this.#addNode()
    await until(async () => (await fetch(`http://127.0.0.1:${apiPort}/replica`)).ok && this.#sender(), {
      ...SLOWLY,
      what: 'the standby to start replicating',
    })
  }

  /** Makes every commit wait for the standby. */
  async makeSynchronous(): Promise<void> {
    const [primary, standby] = this.#nodes as [Node, Node]
    const body = JSON.stringify({ synchronous_mode: true })
    await fetch(`http://127.0.0.1:${primary.apiPort}/config`, { method: 'PATCH', body })
    await until(async () => (await fetch(`http://127.0.0.1:${standby.apiPort}/sync`)).ok, {
      ...SLOWLY,
      what: 'a synchronous standby',
    })
  }

  /** Pauses the WAL sender. Pausing the receiver would not work, because its socket would buffer the WAL. */
  async pauseReplication(): Promise<void> {
    for (;;) {
      const pid = await until(() => this.#sender(), { ...SLOWLY, what: 'the WAL sender' })
      this.#pausedSender = pid
      process.kill(pid, 'SIGSTOP')
      // A sender that was paused in the middle of its work can hold a lock that all commits need.
      const idle = `select 1 from pg_stat_activity where pid = ${pid} and wait_event = 'WalSenderMain'`
      if ((await query(this.url, idle).catch(() => [])).length > 0) return
      process.kill(pid, 'SIGCONT')
    }
  }

  /**
   * Crashes the primary and its Patroni, and resolves when the standby is promoted. Promotion normally waits
   * for Patroni's leader key to expire, and by then all Holdfast leases have expired too. `fast` deletes the
   * key, so that the leases are still valid after the failover.
   */
  async failOver({ fast }: { fast: boolean }): Promise<void> {
    await this.#crash(this.#nodes[0] as Node)
    this.#nodes.shift()
    if (fast) {
      const body = JSON.stringify({ key: btoa('/service/soak/leader') })
      await fetch(`${this.#etcdUrl}/v3/kv/deleterange`, { method: 'POST', body })
    }
    await this.#untilWritable()
  }

  async stop(): Promise<void> {
    this.#router.close()
    for (const node of this.#nodes) await this.#crash(node)
  }

  async #sender(): Promise<number | undefined> {
    const text =
      "select pid from pg_stat_replication where state = 'streaming' and application_name like 'node-%'"
    return (await query<{ pid: number }>(this.url, text))[0]?.pid
  }

  async #untilWritable(): Promise<void> {
    const { apiPort } = this.#nodes[0] as Node
    await until(async () => (await fetch(`http://127.0.0.1:${apiPort}/primary`)).ok, {
      ...SLOWLY,
      what: 'a primary',
    })
  }

  async #addNode(): Promise<Node> {
    const [port = 0, apiPort = 0] = await freePorts(2)
    const name = `node-${++this.#started}`
    const folder = join(this.#folder, name)
    mkdirSync(folder)
    const user = serverUser()
    if (user !== undefined) chownSync(folder, user.uid, user.gid)
    const file = join(folder, 'patroni.yml')
    writeFileSync(file, JSON.stringify(configuration({ name, folder, port, apiPort }, this.#etcdUrl)))
    const log = openSync(join(this.#folder, 'patroni.log'), 'a')
    const { pid } = spawn('patroni', [file], {
      ...user,
      cwd: folder,
      detached: true,
      env: { ...process.env, HOME: folder, LC_ALL: 'C.UTF-8' },
      stdio: ['ignore', log, log],
    })
    const node = { name, folder, port, apiPort, pid: pid as number }
    this.#nodes.push(node)
    return node
  }

  /**
   * Crashes a node. SIGQUIT stops PostgreSQL immediately: it neither writes a checkpoint nor sends more WAL.
   * SIGKILL is not used for PostgreSQL, because it would leak shared memory.
   */
  async #crash({ pid, folder }: Node): Promise<void> {
    signal(-pid, 'SIGKILL')
    const pidFile = join(folder, 'data/postmaster.pid')
    if (existsSync(pidFile)) signal(Number.parseInt(readFileSync(pidFile, 'utf8'), 10), 'SIGQUIT')
    if (this.#pausedSender !== undefined) signal(this.#pausedSender, 'SIGKILL')
    this.#pausedSender = undefined
    await until(() => !existsSync(pidFile), { what: 'PostgreSQL to end' })
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  }
}

export function isPatroniInstalled(): boolean {
  return findBinary('patroni') !== undefined && debianFolders().length > 0
}

/** Runs one statement on a new connection, without Holdfast. */
export async function query<Row>(url: string, text: string): Promise<Row[]> {
  const client = new pg.Client({
    connectionString: url,
    connectionTimeoutMillis: 60_000,
    query_timeout: 60_000,
  })
  // Ignore the error event, because a connection error also makes the query fail.
  client.on('error', () => {})
  await client.connect()
  try {
    return (await client.query(text)).rows
  } finally {
    await client.end()
  }
}

interface Node {
  readonly name: string
  readonly folder: string
  readonly port: number
  readonly apiPort: number
  /** Patroni's process id. */
  readonly pid: number
}

function configuration({ name, folder, port, apiPort }: Omit<Node, 'pid'>, etcdUrl: string): object {
  return {
    scope: 'soak',
    name,
    restapi: { listen: `127.0.0.1:${apiPort}`, connect_address: `127.0.0.1:${apiPort}` },
    etcd3: { host: new URL(etcdUrl).host },
    watchdog: { mode: 'off' },
    bootstrap: {
      dcs: {
        ttl: 30,
        loop_wait: 2,
        retry_timeout: 14,
        failsafe_mode: true, // a slow etcd must not demote the primary
        maximum_lag_on_failover: 2 ** 40,
        postgresql: { use_slots: false, parameters: { max_prepared_transactions: 100 } },
      },
      initdb: ['no-sync', { encoding: 'UTF8' }],
    },
    postgresql: {
      listen: `127.0.0.1:${port}`,
      connect_address: `127.0.0.1:${port}`,
      data_dir: join(folder, 'data'),
      bin_dir: debianPostgres(),
      authentication: { superuser: { username: 'postgres' }, replication: { username: 'replicator' } },
      pg_hba: ['host all all 127.0.0.1/32 trust', 'host replication all 127.0.0.1/32 trust'],
      basebackup: ['no-sync', { checkpoint: 'fast' }],
      parameters: {
        unix_socket_directories: folder,
        fsync: 'off', // the files of a crashed server are never read again
        shared_buffers: '32MB',
        max_wal_size: '128MB',
        wal_receiver_timeout: 0, // keeps the standby from reconnecting when the sender is paused
      },
    },
  }
}

/** Returns the user for the server processes if this script runs as root, which PostgreSQL refuses. */
function serverUser(): { uid: number; gid: number } | undefined {
  if (process.getuid?.() !== 0) return undefined
  const id = (flag: string): number => Number(execFileSync('id', [flag, 'postgres'], { encoding: 'utf8' }))
  return { uid: id('-u'), gid: id('-g') }
}

function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name)
  } catch {
    // the process has ended
  }
}

function urlOf(port: number): string {
  return `postgres://postgres@127.0.0.1:${port}/postgres`
}
