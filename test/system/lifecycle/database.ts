/** A PostgreSQL server whose clock can jump. All processes see the same time. */

import { execFile } from 'node:child_process'
import { chmodSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import pg from 'pg'
import { tempFolder } from '#support/files'
import { debianPostgres, type PostgresServer, startPostgres } from '#support/postgres-server'
import { until } from '#support/wait'

const CLOCK_SOURCE = fileURLToPath(new URL('shifted-clock.c', import.meta.url))
const run = (program: string, args: string[]) => promisify(execFile)(join(debianPostgres(), program), args)

export class Database {
  readonly #folder = tempFolder('lifecycle')
  #server: PostgresServer | undefined
  #aheadMs = 0

  get url(): string {
    return this.#server?.url ?? ''
  }

  readonly now = (): number => Date.now() + this.#aheadMs

  async start(): Promise<void> {
    const library = this.#folder.file('shifted-clock.so')
    await promisify(execFile)('gcc', ['-shared', '-fPIC', '-o', library, CLOCK_SOURCE])
    chmodSync(this.#folder.path, 0o755)
    this.jump(0)
    this.#server = await startPostgres({ shared_preload_libraries: 'pg_stat_statements' }, debianPostgres(), {
      LD_PRELOAD: library,
      CLOCK_SHIFT_FILE: this.#folder.file('clock'),
    })
  }

  /** Moves the clock forward by whole seconds. */
  jump(ms: number): void {
    this.#aheadMs += Math.round(ms / 1_000) * 1_000
    // The server has mapped the file, so it must be neither replaced nor truncated.
    writeFileSync(this.#folder.file('clock'), BigInt64Array.of(BigInt(this.#aheadMs / 1_000)), {
      flag: this.#server ? 'r+' : 'w',
    })
  }

  /** Dumps the database and restores it on a new server. Logical replication would omit the sequences. */
  async move(withSequences: boolean): Promise<void> {
    const dump = this.#folder.file('dump.sql')
    await run('pg_dump', ['--file', dump, this.url])
    if (!withSequences)
      writeFileSync(dump, readFileSync(dump, 'utf8').replace(/^SELECT pg_catalog\.setval.*$/gm, ''))
    await this.#server?.stop()
    await this.start()
    await run('psql', ['--quiet', '--set', 'ON_ERROR_STOP=1', '--file', dump, this.url])
  }

  /** Does what a later release may do while this one runs: each table gets a column, and the version rises. */
  async upgradeTables(): Promise<void> {
    const changes = await this.query<{ text: string }>(
      `select format('alter table holdfast.%I add column added_after_%s text', tablename, version) as text
        from pg_tables, holdfast.holdfast_schema where schemaname = 'holdfast'`,
    )
    const client = await this.connect()
    await client.query("set lock_timeout = '500ms'")
    for (const { text } of changes)
      await until(() => client.query(text), { what: text }).catch(async (cause) => {
        const open = await this.query(
          `select pid, backend_type, state, wait_event, (now() - xact_start)::text as age, pg_blocking_pids(pid), query
            from pg_stat_activity where xact_start is not null order by xact_start`,
        )
        throw new Error(`the open transactions are ${JSON.stringify(open, null, 2)}`, { cause })
      })
    await client.query('update holdfast.holdfast_schema set version = version + 1')
    await client.end()
  }

  async connect(): Promise<pg.Client> {
    const client = new pg.Client({ connectionString: this.url })
    await client.on('error', () => {}).connect()
    return client
  }

  async query<Row extends object>(text: string): Promise<Row[]> {
    const client = await this.connect()
    return (await client.query<Row>(text).finally(() => client.end())).rows
  }

  async stop(): Promise<void> {
    await this.#server?.stop()
    this.#folder.remove()
  }
}
