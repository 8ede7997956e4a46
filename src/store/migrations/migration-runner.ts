/** Runs migrations while the application keeps working. See docs/design/stored-data.md. */

import { isHoldfastError, isRetriable } from '../../core/errors/errors.ts'
import { backoffMs } from '../../core/time/backoff.ts'
import { engineOf } from '../orm/engine-of.ts'
import { sql } from '../sql/sql.ts'
import type { Store, Transaction } from '../store.ts'
import { runTransaction } from '../transaction/run-transaction.ts'
import { findSchemaVersion, readSchemaVersion, schemaError } from '../transaction/schema-check.ts'
import { runSteps } from '../transaction/steps.ts'
import { type ConcurrentIndex, concurrentIndexes } from './concurrent-index.ts'
import { LOCK_WAIT_MS, type Migration } from './migration.ts'
import { finalSql, preludeSql, versionSql } from './migration-sql.ts'
import { hasAddedColumnSql } from './sqlite-columns.ts'

export interface MigrationProgress {
  /** Such as `version 2` or `index outbox_topic`. */
  readonly step: string
  /**
   * `blocked` means that another session holds a lock, and that the step will be retried. An index is `left` if the
   * store has no connection on which to build it outside a transaction.
   */
  readonly state: 'started' | 'running' | 'blocked' | 'left'
  readonly elapsedMs: number
}

interface PendingStep {
  readonly name: string
  /** Returns false if another process or an earlier step has done this one. */
  run(): Promise<boolean | 'left'>
}

const PROGRESS_INTERVAL_MS = 5_000
const OPTIONS = {
  // Another process might migrate while we wait for the schema lock. At a higher isolation level, we would
  // not see its changes.
  isolation: 'read-committed',
  mayLackTables: true,
  retry: { maxAttempts: 1 },
  // Effectively unlimited. Every transaction needs a timeout, and 24 days is close to the maximum of a timer.
  timeoutMs: 24 * 86_400_000,
} as const

/**
 * Migrates to the newest version, and returns the names of the steps that this call has done.
 *
 * Many processes can call this concurrently: one migrates, and the others wait for it. This is the only
 * function that needs the privilege to create tables. It accepts tables of a newer version if they are
 * compatible.
 * @throws SCHEMA_VERSION_MISMATCH if the tables are too new for this code, or too old to upgrade
 */
export async function migrate(
  store: Store,
  migrations: readonly Migration[],
  onProgress: (progress: MigrationProgress) => void = () => {},
): Promise<string[]> {
  const { clock } = store
  const done: string[] = []
  for (const { name, run } of await pendingSteps(store, migrations)) {
    const startedAtMs = clock.monotonic()
    const report = (state: MigrationProgress['state']): void =>
      onProgress({ step: name, state, elapsedMs: Math.round(clock.monotonic() - startedAtMs) })
    report('started')
    for (let attempt = 1; ; attempt++) {
      const ended = new AbortController()
      const tick = (): Promise<void> =>
        clock
          .sleep(PROGRESS_INTERVAL_MS, ended.signal)
          .then(() => report('running'))
          .then(tick, () => {})
      void tick()
      try {
        const result = await run().finally(() => ended.abort())
        if (result === 'left') report(result)
        else if (result) done.push(name)
        break
      } catch (error) {
        if (!isHoldfastError(error, 'LOCK_TIMEOUT') && !isRetriable(error)) throw error
      }
      report('blocked')
      // The writers that have queued behind this attempt need time to catch up.
      await clock.sleep(LOCK_WAIT_MS + backoffMs(attempt, { initialDelayMs: 500, maxDelayMs: 10_000 }, clock))
    }
  }
  return done
}

/**
 * Returns the steps that `migrate` would run. Changes nothing.
 * @throws SCHEMA_VERSION_MISMATCH if the tables are too new for this code, or too old to upgrade
 */
export async function pendingSteps(store: Store, migrations: readonly Migration[]): Promise<PendingStep[]> {
  const stored = await findSchemaVersion(store, migrations.length)
  if (
    stored.state === 'unreadable' ||
    stored.state === 'distributed' ||
    stored.isHidden ||
    stored.isPrerelease
  )
    throw schemaError(stored)
  // If the tables exist but were emptied, the migrations can be repeated only on SQLite, where they skip
  // existing tables.
  if (stored.isEmptied && store.dialect.name === 'postgres') throw schemaError(stored)
  if (stored.state === 'newer') return []
  const steps: PendingStep[] = migrations.slice(stored.found).map((migration) => ({
    name: `version ${migration.version}`,
    run: () => store.transaction((tx) => applyVersion(tx, migration), OPTIONS),
  }))
  const anchor = async (tx: Transaction): Promise<boolean> => {
    for (const statement of [preludeSql(store), ...finalSql(store)]) await tx.execute(statement)
    return true
  }
  if (stored.state === 'unanchored')
    steps.push({ name: 'triggers for Citus', run: () => store.transaction(anchor, OPTIONS) })
  // The versions build the indexes of a new store themselves.
  for (const index of stored.state === 'missing' ? [] : concurrentIndexes(store, migrations))
    if (!(await isDone(store, index))) steps.push({ name: index.name, run: () => buildIndex(store, index) })
  return steps
}

/** The timeouts that the role or the server has set. */
const SERVER_LIMITS = sql.raw(
  "pg_settings where name in ('statement_timeout', 'lock_timeout', 'transaction_timeout') and setting <> '0'",
)

/** Disables the timeouts of the role and the server until the end of a transaction on PostgreSQL. */
export async function liftServerLimits(tx: Transaction): Promise<void> {
  await tx.query(sql`select set_config(name, '0', true) from ${SERVER_LIMITS}`)
}

async function applyVersion(tx: Transaction, migration: Migration): Promise<boolean> {
  const { store } = tx
  if (store.dialect.name === 'postgres') await liftServerLimits(tx)
  await tx.execute(preludeSql(store))
  if ((await runSteps(readSchemaVersion(tx))).found >= migration.version) return false
  for (const statement of [...versionSql(store, migration), ...finalSql(store)]) {
    const hasColumn = hasAddedColumnSql(statement)
    if (hasColumn === undefined || (await tx.query(`select 1 where ${hasColumn}`)).length === 0)
      await tx.execute(statement)
  }
  return true
}

async function buildIndex(store: Store, step: ConcurrentIndex): Promise<boolean | 'left'> {
  const engine = engineOf(store)
  if (await isDone(store, step)) return false
  if (engine.pool === undefined) {
    // Without a pool, the build can only run in a transaction, which blocks writers. That is harmless only for
    // PGlite (recognized by its lack of NOTIFY), which has no other writers.
    if (store.dialect.notify !== undefined) return 'left'
    await store.transaction((tx) => tx.execute(step.blocking), OPTIONS)
    return true
  }
  const run = async (session: Transaction): Promise<void> => {
    const limits = await session.query<{ name: string; setting: string }>(
      sql`select name, setting, set_config(name, '0', false) from ${SERVER_LIMITS}`,
    )
    try {
      for (const statement of step.statements) await session.execute(statement)
    } finally {
      for (const { name, setting } of limits)
        await session.query(sql`select set_config(${name}, ${setting}, false)`)
    }
  }
  let hasRun = false
  // Check again after each run, because IF NOT EXISTS also skips an invalid index that another process has just left
  // behind.
  for (; !(await isDone(store, step)); hasRun = true)
    await runTransaction({ store, engine }, run, OPTIONS, 'statement')
  return hasRun
}

async function isDone(store: Store, step: ConcurrentIndex): Promise<boolean> {
  return (await store.read(`select 1 as done where ${step.isDone}`)).length > 0
}
