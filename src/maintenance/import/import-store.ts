/**
 * Moves a store from an SQLite file to PostgreSQL. See docs/design/stored-data.md.
 *
 * 1. Both sides are checked, without a change or a lock. The target is then migrated, if it has no tables.
 * 2. A transaction locks the target's tables, and checks again that they are unused.
 * 3. The file is sealed. The seal is a row that names the target, and triggers that reject all writes.
 * 4. The transaction of step 2 copies all rows, including the seal's, and commits.
 *
 * Invariant: at most one of the two databases accepts the store's work, because the seal commits before the
 * copy does, and a sealed file cannot be imported into another target.
 *
 * After a crash, the target is either empty or has the seal's row. A repeated command therefore copies
 * everything or nothing. If the commit of a killed command is still in flight, the locks of step 2 wait for
 * it.
 */

import { readDatabase } from '../../admin/queries/database.ts'
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { Rejection } from '../../core/errors/rejection.ts'
import { plural } from '../../core/text/plural.ts'
import { migrations } from '../../migrations/index.ts'
import { tableNames } from '../../store/migrations/migration.ts'
import { liftServerLimits, migrate } from '../../store/migrations/migration-runner.ts'
import {
  type ImportTarget,
  listFileTables,
  readFileSeal,
  readImportTarget,
  sealFile,
} from '../../store/migrations/seal-file.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import {
  findSchemaVersion,
  readStoreId,
  type SchemaVersion,
  schemaError,
} from '../../store/transaction/schema-check.ts'
import {
  copyTable,
  countRows,
  describeSource,
  hasNulCharacter,
  readTargetTypes,
  type SourceTable,
} from './copy-table.ts'

/** The tables that are not copied. All other tables of the migrations are. */
export const EXEMPT_TABLES: readonly string[] = [
  // The replicas' checksums. The target's triggers compute them from the copied records.
  'replica_sum',
  'replica_change',
  // Only SQLite has this table. On PostgreSQL, a replica derives its writer's name from the server.
  'replica_epoch',
  // Only PostgreSQL has this table. It is a cache, which relays fill.
  'outbox_floor',
]

/** Every transaction needs a timeout. This one is a day, so that even a large import finishes in time. */
const TIMEOUT_MS = 86_400_000
const READING = { readOnly: true, timeoutMs: TIMEOUT_MS } as const

/** Reports that a step has begun. `detail` returns a description of its progress. */
interface Progress {
  begin(step: string, detail?: () => string): void
}

type RowCounts = Record<string, number>

/**
 * Returns the number of rows in each copied table, or undefined if an earlier command has finished the move.
 * @throws Rejection if either side is rejected
 */
export async function importStore(
  file: Store,
  { store: to, label }: { readonly store: Store; readonly label: string },
  progress: Progress,
): Promise<RowCounts | undefined> {
  progress.begin('check both databases')
  const tables = await checkFile(file)
  const sealedFor = await readFileSeal(file)
  const version = await findSchemaVersion(to)
  if (version.state === 'missing') {
    if (sealedFor !== undefined) throw otherTarget(sealedFor)
    await migrate(to, migrations)
  } else requireCurrent('the target', version)

  const { name, schema } = await readDatabase(to)
  // The store id alone is not enough, because databases that were created from one template share it.
  const target = { id: JSON.stringify([await readStoreId(to), name, schema]), label }
  const check = (tx: Transaction) => checkTarget(file, tx, target)
  // Check without locks first, because the locks below would stall a target that is in production.
  if ((await to.transaction(check, { ...READING, isolation: 'repeatable-read' })) === 'imported')
    return undefined

  async function move(tx: Transaction): Promise<RowCounts | undefined> {
    await lockTarget(tx)
    if ((await check(tx)) === 'imported') return undefined
    for (const table of tables) await requireSameColumns(tx, table)
    for (const replaced of ['schema', 'queue_head']) await tx.execute(sql`delete from ${to.table(replaced)}`)
    progress.begin('seal the file')
    await failpoint('store.import.checked')
    await file.transaction((fileTx) => sealOnce(fileTx, target), { mayLackTables: true })
    await failpoint('store.import.sealed')
    const counts = await copyTables(file, tx, tables, progress)
    await tx.execute(sql`select ${to.table('outbox_catch_up')}()`)
    await failpoint('store.import.copied')
    if ((await readFileSeal(file))?.id !== target.id) throw failure('the file was unsealed during the copy')
    return counts
  }
  const counts = await to.transaction(move, { isolation: 'read-committed', timeoutMs: TIMEOUT_MS })
  await failpoint('store.import.committed')
  return counts
}

export async function listApplicationTables(file: Store): Promise<string[]> {
  const own = [...copiedTables(file), ...EXEMPT_TABLES].map((name) => file.tableName(name))
  const all = await file.transaction(listFileTables, READING)
  return all.map(({ name }) => name).filter((name) => !own.includes(name))
}

function copiedTables(store: Store): string[] {
  return ['schema', ...tableNames(store, migrations)].filter((name) => !EXEMPT_TABLES.includes(name))
}

/** Returns the tables to copy. */
async function checkFile(file: Store): Promise<SourceTable[]> {
  requireCurrent('the file', await findSchemaVersion(file))
  await file.transaction(requireFinishedTwoPhase, READING)
  const tables: SourceTable[] = []
  for (const name of copiedTables(file)) {
    const table = await describeSource(file, name)
    if (table.columns.length === 0) throw new Rejection(`the file has no table ${file.tableName(name)}`)
    if (await file.transaction((tx) => hasNulCharacter(tx, table), READING))
      throw new Rejection(
        `a row of ${file.tableName(name)} has a NUL character, which PostgreSQL cannot store: finish or delete that work first`,
      )
    tables.push(table)
  }
  return tables
}

/** Unlike a worker, an import rejects a newer, compatible version too, because it would miss that version's tables. */
function requireCurrent(side: string, version: SchemaVersion): void {
  const { state, found, needed, problem } = version
  if (state === 'current') return
  if (problem !== undefined) throw schemaError(version)
  if (state === 'missing') throw new Rejection(`${side} does not have Holdfast's tables: check its path`)
  const remedy = state === 'older' ? 'run "holdfast migrate" on it' : 'upgrade Holdfast'
  throw new Rejection(
    `${side} has schema version ${found}, but this command needs version ${needed}: ${remedy}`,
  )
}

async function requireFinishedTwoPhase(tx: Transaction): Promise<void> {
  const [row] = await tx.query(
    sql`select count(*) as n from ${tx.store.table('two_phase')} where finished_at_ms is null`,
  )
  const open = Number(row?.n)
  if (open > 0)
    throw new Rejection(
      `the file has ${plural(open, 'unfinished two-phase commit')}: run "holdfast two-phase recover" on it first`,
    )
}

async function checkTarget(
  file: Store,
  tx: Transaction,
  target: ImportTarget,
): Promise<'imported' | 'unused'> {
  const imported = await readImportTarget(tx)
  const sealedFor = await readFileSeal(file)
  if (sealedFor !== undefined) {
    const [own] = await tx.query(sql`select store_id from ${tx.store.table('schema')}`)
    // Compare the store ids too. If this file's import crashed, another file may have been imported into the
    // target since.
    if (imported?.id === sealedFor.id && own?.store_id === (await readStoreId(file))) return 'imported'
    if (sealedFor.id !== target.id) throw otherTarget(sealedFor)
  }
  // These tables can have a row even in an unused store: a migration writes `schema`, and `holdfast route`
  // writes `queue_head`.
  const isUsed = new Map([
    ['schema', sql`false`],
    ['queue_head', sql`next_offset > 0 or broker is not null`],
  ])
  for (const name of copiedTables(tx.store)) {
    const rows = await tx.query(
      sql`select 1 from ${tx.store.table(name)} where ${isUsed.get(name) ?? sql`true`} limit 1`,
    )
    if (rows.length > 0)
      throw new Rejection(
        `the target is in use (${tx.store.tableName(name)} has rows): import into a database or schema on which Holdfast has never run`,
      )
  }
  return 'unused'
}

/**
 * Locks the target's tables. If an application process connects to the target too early, its first write
 * blocks until the import has finished.
 */
async function lockTarget(tx: Transaction): Promise<void> {
  const tables = copiedTables(tx.store).map((name) => tx.store.table(name))
  await liftServerLimits(tx)
  // The transaction is idle while the file is sealed and counted. If this machine dies, the timeout releases the locks.
  await tx.execute("set local idle_in_transaction_session_timeout = '5min'")
  await tx.execute(sql`lock table ${sql.join(tables, ', ')} in exclusive mode`)
}

async function requireSameColumns(tx: Transaction, { name, columns }: SourceTable): Promise<void> {
  const types = await readTargetTypes(tx, name)
  const odd = [...columns, ...types.keys()].find((column) => types.has(column) !== columns.includes(column))
  if (odd !== undefined)
    throw new Rejection(
      `only one of the databases has the column ${tx.store.tableName(name)}.${odd}: migrate both with the same release`,
    )
}

/** Repeats two checks under the file's write lock, because a process or another import may have written since. */
async function sealOnce(tx: Transaction, target: ImportTarget): Promise<void> {
  await requireFinishedTwoPhase(tx)
  const sealedFor = await readImportTarget(tx)
  if (sealedFor === undefined) await sealFile(tx, target)
  else if (sealedFor.id !== target.id) throw otherTarget(sealedFor)
}

async function copyTables(
  file: Store,
  tx: Transaction,
  tables: readonly SourceTable[],
  progress: Progress,
): Promise<RowCounts> {
  const counts: RowCounts = {}
  for (const table of tables) {
    const name = file.tableName(table.name)
    const expected = await file.transaction((fileTx) => countRows(fileTx, table.name), READING)
    counts[name] = expected
    if (expected === 0) continue
    let copied = 0
    progress.begin(`copy ${name} (${plural(expected, 'row')})`, () => `${plural(copied, 'row')} copied`)
    await copyTable(file, tx, table, (rows) => {
      copied += rows
    })
    const found = await countRows(tx, table.name)
    if (found !== expected)
      throw failure(`${name} has ${plural(expected, 'row')} in the file, but ${found} in the target`)
  }
  return counts
}

function otherTarget({ label }: ImportTarget): Rejection {
  return new Rejection(
    `the file is sealed for a move to another target (${label}): use that one, ` +
      'or if it is unused or was dropped, run "holdfast store unseal --force" on the file',
  )
}

function failure(reason: string): Rejection {
  return new Rejection(`${reason}, so nothing was imported`, { code: 'UNEXPECTED' })
}
