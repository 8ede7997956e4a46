import { basename } from 'node:path'
import * as v from 'valibot'
import { checkArguments } from '../../core/validation/arguments.ts'
import { type EntriesOf, resolveOptions, valueThat } from '../../core/validation/option-schemas.ts'
import { ID_SCOPE_PREFIX } from '../../id/leased-instance.ts'
import { migrations } from '../../migrations/index.ts'
import { DRAINED } from '../../primitives/lease/drained.ts'
import { isLeased } from '../../primitives/lease/heartbeat.ts'
import { PAUSED } from '../../primitives/lease/pause.ts'
import { tableNames } from '../../store/migrations/migration.ts'
import { migrate } from '../../store/migrations/migration-runner.ts'
import { recordVersionSql } from '../../store/migrations/migration-sql.ts'
import { refuseNesting } from '../../store/orm/application-tx.ts'
import { compileSql, type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { findSchemaVersion, schemaError } from '../../store/transaction/schema-check.ts'
import { type AnyHoldfast, internalsOf } from '../internals.ts'
import { undoAdvance } from './advance.ts'

export interface ResetOptions {
  /**
   * The name of the database that you expect to empty. Write it out, and do not take it from the connection string. On
   * SQLite, it is the name of the file without its folder, or `:memory:`. On PGlite, it is `pglite`.
   */
  readonly database: string
}

const Options = v.object({
  database: valueThat<string>('the name of the test database', (name) => typeof name === 'string'),
} satisfies EntriesOf<ResetOptions>)

/**
 * Empties Holdfast's tables between two tests, in one transaction. Deletes all jobs, sagas, schedules, events, dead letters,
 * idempotency keys, locks, fences and replicated records, and undoes `advance`. `hf` and its definitions stay usable.
 *
 * Keeps the schema, the counters of ids, and the store's identity. Does not touch your own tables, or a
 * broker outside the database. Also repairs a store whose tables were all truncated.
 *
 * After such a repair, the store has a new identity, and ids can repeat. Locks in Redis, etcd or ZooKeeper
 * stay, and with shards, you reset each store.
 *
 * A killed worker counts as running until its lease has expired, which takes its `ttlMs` plus any time that
 * its process has skipped with `advance`. The error names a statement that ends the leases at once.
 *
 * @throws CONFIG_INVALID if the database has another name, or if a worker runs in any process. Nothing is deleted then.
 * @throws SCHEMA_VERSION_MISMATCH if the database is not migrated
 * @example
 * ```ts
 * await reset(hf, { database: 'shop_test' }) // before each test
 * ```
 */
export async function reset(hf: AnyHoldfast, options: ResetOptions): Promise<void> {
  const { store, workers } = internalsOf('reset', hf)
  const { database } = resolveOptions('reset', Options, options)
  refuseNesting('reset', store)
  const name = await nameOf(store)
  checkArguments(
    'reset',
    name === database || `the database is "${name}", and not "${database}"; nothing was deleted`,
    workers.size === 0 || 'a worker of this hf is running; await worker.stop() first',
  )
  const version = await findSchemaVersion(store)
  if (version.state !== 'current' && !version.isEmptied) throw schemaError(version)
  await store.transaction(
    async (tx) => {
      await refuseWorkers(tx)
      for (const statement of deletions(store)) await tx.execute(statement)
      for (const first of version.isEmptied ? migrations.slice(0, 1) : [])
        await tx.execute(recordVersionSql(store, first))
    },
    { mayLackTables: true },
  )
  // Emptied tables can have any version, so the later migrations run again.
  if (version.isEmptied) await migrate(store, migrations)
  undoAdvance(store)
}

async function nameOf(store: Store): Promise<string> {
  if (store.dialect.name === 'sqlite') {
    const [main] = await store.read<{ file: string }>(
      "select file from pragma_database_list where name = 'main'",
    )
    return basename(main?.file ?? '') || ':memory:'
  }
  // The name of PGlite's only database depends on its version.
  if (store.dialect.notify === undefined) return 'pglite'
  return String((await store.read('select current_database() as name'))[0]?.name)
}

const isOfIdGenerator = sql`scope like ${`${ID_SCOPE_PREFIX}%`}`

/**
 * Throws if a worker holds a live lease. The rows that record a pause or a finished drain belong to no worker. After
 * `advance`, the time of a drain is in the future, so its row would look live to the next process.
 */
async function refuseWorkers(tx: Transaction): Promise<void> {
  const leases = tx.store.table('lease')
  const [lease] = await tx.query<{ owner: string }>(sql`
    select owner
    from ${leases}
    where ${isLeased(tx.store)}
      and scope not in (${PAUSED}, ${DRAINED})
      and not ${isOfIdGenerator}
    limit 1`)
  checkArguments(
    'reset',
    lease === undefined ||
      `the worker ${lease.owner} is running on this database; stop it first. If it was killed, its lease lasts for its ttlMs ` +
        `plus the time that advance has skipped; to end it now, run ${compileSql(sql`delete from ${leases}`, tx.store.dialect).text}`,
  )
}

/**
 * The tables that `reset` keeps, because they identify the store to brokers, shards and two-phase
 * participants, or prevent duplicate ids.
 */
const KEPT: ReadonlySet<string> = new Set(['placement', 'two_phase_log', 'id_counter'])

function deletions(store: Store): Sql[] {
  const { table } = store
  // A generator of ids can outlive a test, and needs its instance number.
  const keptRows: Record<string, Sql> = {
    lease: isOfIdGenerator,
    heartbeat: sql`exists (select 1 from ${table('lease')} as lease where lease.heartbeat = id)`,
  }
  // Empty the tables in the order of their creation. A delete can fire a trigger that writes to a later
  // table, which is then still emptied.
  return tableNames(store, migrations)
    .filter((name) => !KEPT.has(name))
    .map((name) => sql`delete from ${table(name)} where not ${keptRows[name] ?? sql`false`}`)
}
