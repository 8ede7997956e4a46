import { execFile } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { renameSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import { isListening } from '../ports.ts'
import { debianPostgres, type PostgresServer, startPostgres } from '../postgres-server.ts'
import { until } from '../wait.ts'

const SETTINGS = {
  shared_buffers: '32MB',
  jit: 'off',
  wal_keep_size: '64MB',
  // Otherwise the replay can wait 30 s for the statement that promotes the standby, which in turn waits for the replay.
  max_standby_archive_delay: '0',
  max_standby_streaming_delay: '0',
}

/**
 * A primary that can fail over to an asynchronous standby, any number of times. Its connection string stays the
 * same, as it does behind a managed database's host name.
 */
export class LaggingCluster implements AsyncDisposable {
  readonly #primary: Node
  readonly #spare: Node

  static async start(): Promise<LaggingCluster> {
    const [primary, spare] = await Promise.all([startNode(), startNode()])
    await spare.server.crash()
    return new LaggingCluster(primary, spare)
  }

  private constructor(primary: Node, spare: Node) {
    this.#primary = primary
    this.#spare = spare
  }

  get url(): string {
    return this.#primary.server.url
  }

  /** Runs a statement on the current primary, on a connection of its own. */
  query<Row extends object>(text: string, values?: unknown[]): Promise<Row[]> {
    return rowsOf(this.url, text, values)
  }

  /** Creates a standby, and resolves when it has received everything that has committed so far. */
  async attachStandby(): Promise<void> {
    await this.backUp('--write-recovery-conf')
    await this.#spare.server.start()
    const [now] = await this.query<{ position: string }>('select pg_current_wal_flush_lsn() as position')
    const hasCaughtUp = `select where pg_last_wal_replay_lsn() >= '${now?.position}'`
    await until(async () => (await rowsOf(this.#spare.server.url, hasCaughtUp)).length > 0, {
      intervalMs: 50,
    })
  }

  /** Cuts off the standby. `failOver` loses everything that commits from now on. */
  lag(): Promise<void> {
    return this.#spare.server.crash()
  }

  /** Takes a base backup instead of a standby. `failOver` then restores it. */
  async backUp(...flags: string[]): Promise<void> {
    const { folder } = this.#spare
    const { uid, gid } = statSync(this.#primary.folder)
    rmSync(folder, { recursive: true, force: true, maxRetries: 20 })
    await promisify(execFile)(
      join(debianPostgres(), 'pg_basebackup'),
      ['--dbname', this.url, '--pgdata', folder, '--checkpoint=fast', '--no-sync', '--no-manifest', ...flags],
      { uid, gid, cwd: '/' },
    )
  }

  /** Crashes the primary, and replaces it with the standby or the backup. `meanwhile` runs while no server is up. */
  async failOver(meanwhile?: () => Promise<unknown>): Promise<void> {
    const { server, folder } = this.#primary
    await server.crash()
    await meanwhile?.()
    rmSync(folder, { recursive: true, force: true, maxRetries: 20 })
    renameSync(this.#spare.folder, folder)
    await server.start()
    // While the standby replays the rest of its log, it may cancel this statement because of a conflict.
    await until(() => this.query('select case when pg_is_in_recovery() then pg_promote() end'))
  }

  /** Crashes the primary and starts it again, which loses nothing. */
  async restart(): Promise<void> {
    await this.#primary.server.crash()
    await this.#primary.server.start()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#primary, this.#spare].map(({ server }) => server.stop()))
  }
}

interface Node {
  readonly server: PostgresServer
  /** The data directory. */
  readonly folder: string
}

async function startNode(): Promise<Node> {
  // The port is below those that the system gives to clients, one of which could take it while the server is down.
  const port = await until(async () => {
    const drawn = randomInt(10_000, 32_000)
    return (await isListening(drawn)) ? undefined : drawn
  })
  const server = await startPostgres(SETTINGS, debianPostgres(), {}, port)
  const [row] = await rowsOf<{ data_directory: string }>(server.url, 'show data_directory')
  return { server, folder: row?.data_directory as string }
}

async function rowsOf<Row extends object>(url: string, text: string, values?: unknown[]): Promise<Row[]> {
  const client = new pg.Client(url)
  await client.on('error', () => {}).connect()
  return (await client.query<Row>(text, values).finally(() => client.end())).rows
}
