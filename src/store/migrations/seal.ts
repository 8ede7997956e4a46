/**
 * Seals a store before it is copied to another server. Triggers then reject every write to its tables, whichever
 * process or language sends it. The copy is sealed too, so at most one of the two ever accepts work.
 */

import { REMOVED_MESSAGE, SEALED } from '../sql/sealed.ts'
import { DATABASE_PLACE } from '../sql/server-changes.ts'
import { literal, sql } from '../sql/sql.ts'
import type { Store, Transaction } from '../store.ts'
import { tablesOf } from '../transaction/citus-placement.ts'
import { withCitusSettings } from './citus-sql.ts'
import { quoteBody, quotedName } from './names.ts'
import { readFileSeal } from './seal-file.ts'

/**
 * Replaces a shard's name in its own `placement` table when the shard is removed, so that no process can use
 * the shard.
 */
export const REMOVED = '(removed)'

export function seal(store: Store): Promise<void> {
  return run(store, (tx) => createTriggers(tx, 'this store is sealed for a move to another server'))
}

/** Seals a store permanently, unless `check` throws. The table `placement` stays writable, so that keys can be released. */
export function sealRemoved(store: Store, check: (tx: Transaction) => Promise<void>): Promise<void> {
  return run(store, async (tx) => {
    const create = store.dialect.name === 'postgres' ? createTriggers : createSqliteTriggers
    await create(tx, REMOVED_MESSAGE, store.tableName('placement'))
    await check(tx)
    await tx.execute(sql`
      insert into ${store.table('placement')} (subject, value)
      values ('name', ${REMOVED})
      on conflict (subject) do update
      set value = excluded.value`)
  })
}

/**
 * Removes the seal, so that the store accepts writes again. This also lets a removed shard be added again.
 */
export function unseal(store: Store): Promise<void> {
  return run(store, async (tx) => {
    await tx.execute(localDdl(`drop function ${quotedName(store, 'sealed')} cascade`))
    await tx.execute(
      sql`delete from ${store.table('placement')} where subject = 'name' and value = ${REMOVED}`,
    )
  })
}

/**
 * After a move, drops the schema of the copy that is no longer used. The first statement fails unless the
 * store is sealed.
 */
export function dropSealed(store: Store): Promise<void> {
  const drops = [
    `drop function ${quotedName(store, 'sealed')} cascade`,
    `drop schema ${store.dialect.quoteName(store.schema as string)} cascade`,
  ]
  return run(store, async (tx) => void (await tx.execute(localDdl(...drops))))
}

/** Returns undefined if the store is not sealed. */
export async function readSeal(store: Store): Promise<'original' | 'copy' | undefined> {
  if (store.dialect.name !== 'postgres') return (await readFileSeal(store)) && 'original'
  const from = `pg_proc where oid = to_regproc(${literal(quotedName(store, 'sealed'))})`
  // Check for the seal first, so that `pg_control_system` is only called if needed. Some hosting providers
  // restrict that function.
  if ((await store.read(`select 1 from ${from}`)).length === 0) return undefined
  const rows = await store.read(
    `select 1 from ${from} and obj_description(oid, 'pg_proc') = ${DATABASE_PLACE}`,
  )
  return rows.length > 0 ? 'original' : 'copy'
}

/**
 * True if all tables of a restored copy have the seal's trigger. That proves that the restore has finished,
 * because a dump restores triggers only after all rows and indexes.
 */
export async function isCopyComplete(store: Store): Promise<boolean> {
  const rows = await store.read(`select 1 from ${tablesOf(store)}
    having bool_and(exists (select from pg_trigger where tgrelid = c.oid and tgname = 'holdfast_sealed'))`)
  return rows.length > 0
}

/**
 * Creates the triggers that reject writes. CREATE TRIGGER waits for open transactions that have written to
 * the table, so those commit before the store is sealed.
 */
async function createTriggers(tx: Transaction, message: string, exceptTable = ''): Promise<void> {
  const name = quotedName(tx.store, 'sealed')
  // Workers treat this SQLSTATE as an outage, which does not count towards `maxAttempts`.
  const refuse = `begin raise sqlstate '${SEALED}' using message = ${literal(message)}; end`
  await tx.execute(
    localDdl(
      `create function ${name}() returns trigger language plpgsql as ${quoteBody(refuse)}`,
      `execute format('comment on function %s is %L', ${literal(name)}, ${DATABASE_PLACE})`,
      `declare sealed regclass;
      begin
        for sealed in select c.oid from ${tablesOf(tx.store)} and c.relname <> ${literal(exceptTable)} loop
          execute format(
            'create trigger holdfast_sealed before insert or update or delete on %s execute function %s()',
            sealed, ${literal(name)}
          );
        end loop;
      end`,
    ),
  )
}

/**
 * Creates triggers that reject inserts on SQLite. That is enough, because all new work begins with an insert.
 */
async function createSqliteTriggers(tx: Transaction, message: string, exceptTable: string): Promise<void> {
  const { quoteName } = tx.store.dialect
  const tables = await tx.query<{ name: string }>(sql`
    select name
    from sqlite_master
    where type = 'table'
      and name glob ${tx.store.tableName('*')}
      and name <> ${exceptTable}`)
  for (const { name } of tables)
    await tx.execute(
      `create trigger ${quoteName(`${name}_sealed`)} before insert on ${quoteName(name)}
      begin select raise(abort, ${literal(message)}); end`,
    )
}

function localDdl(...statements: string[]): string {
  return `do ${quoteBody(withCitusSettings(statements))}`
}

function run(store: Store, work: (tx: Transaction) => Promise<void>): Promise<void> {
  return store.transaction(work, {
    mayLackTables: true,
    // Later statements must see the commits that CREATE TRIGGER has waited for.
    isolation: 'read-committed',
    // Writers lock the tables in any order, so deadlocks are likely.
    retry: { maxAttempts: 100 },
    timeoutMs: 120_000,
  })
}
