/**
 * A migrated database that serves one test after another, together with its open connections. A new connection
 * must read the catalog and plan each statement again, which costs more than most tests do.
 *
 * Tests stay independent because `reset` is suspicious. It gives the database up if the test has left a
 * connection open, or has changed anything other than rows and its own tables.
 */
import pg from 'pg'

/** Deleted rows pile up, because a vacuum would change the statistics. */
const MAX_USES = 200
/** PostgreSQL's own objects have lower ids. */
const FIRST_USER_OID = 16_384
const CATALOGS = ['pg_class', 'pg_proc', 'pg_trigger', 'pg_constraint', 'pg_type', 'pg_attrdef']
const RESET_SESSION = `
  reset all; reset role; unlisten *; discard temp; discard sequences;
  select pg_backend_pid() as pid, pg_advisory_unlock_all()`

const byUrl = new Map<string, ReusableDatabase>()

export class ReusableDatabase {
  readonly url: string
  readonly #admin: pg.Pool
  #idlePools: pg.Pool[] = []
  #lentPools = 0
  #uses = 0
  #relations: readonly { oid: number; name: string; kind: string }[] = []
  #initialFingerprint = ''

  private constructor(url: string) {
    this.url = url
    // Triggers must not write while the tables are emptied.
    this.#admin = openPool(url, {
      max: 1,
      options: '-c session_replication_role=replica -c lock_timeout=200',
    })
  }

  /** Records the state of a database that no test has used yet. */
  static async adopt(url: string): Promise<ReusableDatabase> {
    const database = new ReusableDatabase(url)
    const { rows } = await database.#admin.query(`
      select oid, oid::regclass::text as name, relkind as kind
      from pg_class
      where oid >= ${FIRST_USER_OID}
      order by oid`)
    database.#relations = rows
    database.#initialFingerprint = await database.#fingerprint()
    byUrl.set(url, database)
    return database
  }

  static at(url: string): ReusableDatabase | undefined {
    return byUrl.get(url)
  }

  /** Lends a pool of at most `max` connections, which nobody else uses until `giveBack` is called. */
  borrowPool(max: number): { pool: pg.Pool; giveBack(): Promise<void> } {
    const pool = this.#idlePools.findLast(({ options }) => options.max === max) ?? openPool(this.url, { max })
    this.#idlePools = this.#idlePools.filter((other) => other !== pool)
    this.#lentPools += 1
    let isLent = true
    const giveBack = async () => {
      if (!isLent) return
      isLent = false
      const isIdle = pool.idleCount === pool.totalCount && pool.waitingCount === 0
      if (isIdle && byUrl.has(this.url)) this.#idlePools.push(pool)
      else await pool.end()
      this.#lentPools -= 1
    }
    return { pool, giveBack }
  }

  /** Empties the database for the next test. Returns false if it must be dropped instead. */
  async reset(): Promise<boolean> {
    this.#uses += 1
    if (this.#uses < MAX_USES && (await this.#empty().catch(() => false))) return true
    byUrl.delete(this.url)
    await Promise.all([this.#admin, ...this.#idlePools].map((pool) => pool.end()))
    return false
  }

  async #empty(): Promise<boolean> {
    // Code that the test has left running could write into the next test.
    if (this.#lentPools > 0 || (await this.#hasOtherSessions(await this.#resetSessions()))) return false
    const added = await this.#admin.query({
      name: 'added tables',
      text: `select oid::regclass::text as name from pg_class where oid > $1 and relkind = 'r'`,
      values: [this.#relations.at(-1)?.oid],
    })
    if (added.rows.length > 0)
      await this.#admin.query(`drop table ${added.rows.map(({ name }) => name)} cascade`)
    const deletes = this.#relations
      .filter(({ name, kind }) => kind === 'r' && name !== this.#versionTable)
      .map(({ name }, i) => `d${i} as (delete from ${name})`)
    const restarts = this.#relations
      .filter(({ kind }) => kind === 'S')
      .map(({ name }) => `setval('${name}', 1, false)`)
    await this.#admin.query({ name: 'empty', text: `with ${deletes} select ${restarts}` })
    return (await this.#fingerprint()) === this.#initialFingerprint
  }

  /** Returns the process ids of the sessions. */
  #resetSessions(): Promise<number[]> {
    const reset = async (pool: pg.Pool) => [await pool.query(RESET_SESSION)].flat().at(-1)?.rows[0].pid
    // A pool gives each of these concurrent queries another connection.
    return Promise.all(
      this.#idlePools.flatMap((pool) => Array.from({ length: pool.idleCount }, () => reset(pool))),
    )
  }

  /** Looks several times, because a session outlives its closed connection for a moment. */
  async #hasOtherSessions(ownPids: readonly number[]): Promise<boolean> {
    for (let look = 0; look < 10; look++) {
      const { rowCount } = await this.#admin.query({
        name: 'other sessions',
        text: `
          select pg_sleep(0.005)
          from pg_stat_activity
          where datname = current_database()
            and backend_type = 'client backend'
            and pid <> all(pg_backend_pid() || $1::integer[])
          limit 1`,
        values: [ownPids],
      })
      if (rowCount === 0) return false
    }
    return true
  }

  /** Changes with the definitions, the statistics, the schema version and the settings of the database. */
  async #fingerprint(): Promise<string> {
    const versionOf = (rows: string) => `(select sum(xmin::text::bigint) from ${rows})`
    const { rows } = await this.#admin.query({
      name: 'fingerprint',
      text: `
        select concat_ws(
          ' ', d.xmin,
          ${CATALOGS.map((catalog) => versionOf(`${catalog} where oid >= ${FIRST_USER_OID}`))},
          ${versionOf(`pg_attribute where attrelid >= ${FIRST_USER_OID}`)},
          ${versionOf('pg_namespace')},
          ${versionOf('pg_default_acl')},
          ${versionOf('pg_db_role_setting where setdatabase = d.oid')},
          ${versionOf(this.#versionTable)},
          (select sum(reltuples) from pg_class where oid >= ${FIRST_USER_OID}),
          (select count(*) from pg_prepared_xacts where database = d.datname)
        ) as fingerprint
        from pg_database as d
        where datname = current_database()`,
    })
    return rows[0].fingerprint
  }

  get #versionTable(): string {
    return this.#relations.find(({ name }) => name.endsWith('holdfast_schema'))?.name ?? ''
  }
}

function openPool(connectionString: string, options: pg.PoolConfig): pg.Pool {
  const pool = new pg.Pool({ ...options, connectionString, allowExitOnIdle: true, idleTimeoutMillis: 0 })
  return pool.on('error', () => {}) // tests break idle connections on purpose
}
