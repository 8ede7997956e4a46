import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pg from 'pg'
import { freePorts } from '../ports.ts'
import { type PostgresServer, startPostgres } from '../postgres-server.ts'
import { findBinary, hasEnded, launch, runFolder } from '../servers.ts'
import { until } from '../wait.ts'

/** Each connection string is the superuser's, for the database `postgres`. */
export interface Pgpool extends AsyncDisposable {
  /** Connects through Pgpool-II. */
  readonly url: string
  readonly primaryUrl: string
  readonly primary: PostgresServer
  readonly standbyUrl: string
  /** Lets the standby catch up, and then stops it from applying changes, as a bulk write or a long report can. */
  pauseReplay(): Promise<void>
  /** Resolves when the standby has applied everything that the primary has committed so far. */
  catchUp(): Promise<void>
  stop(): Promise<void>
}

/**
 * Starts a primary, a streaming standby, and a Pgpool-II in front of them. The caller must stop them.
 *
 * Pgpool-II sends the standby every read that it considers safe there, so that no test depends on chance.
 * `settings` are added to pgpool.conf. With `backend_weight0: 1`, half of the connections read from the primary.
 * `relayTo` can put a proxy between Pgpool-II and the primary.
 */
export async function startPgpool(
  settings: Readonly<Record<string, string | number>> = {},
  relayTo = async (primaryUrl: string): Promise<string> => primaryUrl,
): Promise<Pgpool> {
  const binary = findBinary('pgpool')
  if (binary === undefined) throw new Error("this test needs Debian's package pgpool2")
  // By default, a standby that is 30 s behind cancels the queries that delay its replay, including those of `catchUp`.
  const patient = { max_standby_streaming_delay: '-1' }
  const [primary, standby] = await Promise.all([startPostgres(), startPostgres(patient)])
  await follow(standby, primary)

  const folder = mkdtempSync(join(runFolder(), 'pgpool-'))
  const [port, adminPort] = await freePorts(2)
  const lines = Object.entries({
    backend_clustering_mode: 'streaming_replication',
    load_balance_mode: 'on',
    backend_hostname0: '127.0.0.1',
    backend_port0: new URL(await relayTo(primary.url)).port,
    backend_weight0: 0,
    backend_hostname1: '127.0.0.1',
    backend_port1: new URL(standby.url).port,
    backend_weight1: 1,
    // A dropped database or a terminated session must not make Pgpool-II give up on a server.
    failover_on_backend_error: 'off',
    connection_cache: 'off',
    num_init_children: 64,
    sr_check_user: 'postgres',
    pool_passwd: '',
    listen_addresses: '127.0.0.1',
    port,
    pcp_listen_addresses: '127.0.0.1',
    pcp_port: adminPort,
    socket_dir: folder,
    unix_socket_directories: folder,
    pcp_socket_dir: folder,
    logdir: folder,
    pid_file_name: join(folder, 'pid'),
    ...settings,
  }).map(([name, value]) => `${name} = '${value}'\n`)
  writeFileSync(join(folder, 'pgpool.conf'), lines.join(''))
  writeFileSync(join(folder, 'pcp.conf'), '')
  const pid = launch(folder, binary, [
    '-n',
    '-f',
    join(folder, 'pgpool.conf'),
    '-F',
    join(folder, 'pcp.conf'),
  ])
  writeFileSync(join(folder, 'group'), String(pid))
  const url = `postgres://postgres@127.0.0.1:${port}/postgres`
  await waitFor(url, "select where current_setting('transaction_read_only') = 'on'")

  async function catchUp(): Promise<void> {
    await rowsOf(standby.url, 'select pg_wal_replay_resume()')
    const [{ position }] = await rowsOf(primary.url, 'select pg_current_wal_flush_lsn() as position')
    await waitFor(standby.url, `select where pg_last_wal_replay_lsn() >= '${position}'`)
  }

  async function pauseReplay(): Promise<void> {
    await catchUp()
    await rowsOf(standby.url, 'select pg_wal_replay_pause()')
  }

  async function stop(): Promise<void> {
    // SIGTERM would wait for the clients, and SIGKILL would leave shared memory behind.
    if (!hasEnded(pid)) process.kill(pid, 'SIGINT')
    await until(() => hasEnded(pid), { what: 'Pgpool-II to stop' })
    await Promise.all([primary.stop(), standby.stop()])
    rmSync(folder, { recursive: true, force: true })
  }

  const urls = { url, primaryUrl: primary.url, standbyUrl: standby.url }
  return { ...urls, primary, pauseReplay, catchUp, stop, [Symbol.asyncDispose]: stop }
}

/** Replaces the data of `standby` with a copy that follows `primary`. Restarts both. */
export async function follow(standby: PostgresServer, primary: PostgresServer): Promise<void> {
  const folderOf = async ({ url }: PostgresServer): Promise<string> =>
    (await rowsOf(url, 'show data_directory'))[0].data_directory
  const [from, to] = await Promise.all([folderOf(primary), folderOf(standby)])
  for (const server of [primary, standby]) await server.shutDown()
  rmSync(to, { recursive: true })
  execFileSync('cp', ['-a', from, to])
  execFileSync('cp', ['-a', 'PG_VERSION', 'standby.signal'], { cwd: to }) // keeps the owner
  appendFileSync(join(to, 'postgresql.conf'), `primary_conninfo = '${primary.url}'\n`)
  for (const server of [primary, standby]) await server.start()
}

async function waitFor(url: string, text: string): Promise<void> {
  await until(async () => (await rowsOf(url, text)).length > 0, { intervalMs: 50, what: text })
}

async function rowsOf(url: string, text: string) {
  const client = new pg.Client(url)
  await client.on('error', () => {}).connect()
  return (await client.query(text).finally(() => client.end())).rows
}
