/**
 * Seals a store before it is copied to another server. Triggers then refuse every write to its tables, whichever
 * process or language sends it. The copy is sealed too, so at most one of the two ever accepts work.
 */

import { literal } from '../sql/literal.ts'
import { SEALED } from '../sql/sealed.ts'
import type { Store } from '../store.ts'
import { tablesOf } from '../transaction/citus-placement.ts'
import { withCitusSettings } from './citus-sql.ts'
import { namesOf, quoteBody } from './ddl.ts'

const PLACE = "(select system_identifier || '/' || current_database() from pg_control_system())"

/** CREATE TRIGGER waits for the transactions that have written a table. They commit before the seal. */
export async function seal(store: Store): Promise<void> {
  const name = namesOf(store).nameOf('sealed')
  // Workers treat this SQLSTATE as an outage, which costs no attempt.
  const refuse = `begin raise sqlstate '${SEALED}' using message = 'this store is sealed for a move to another server'; end`
  await run(store, [
    `create function ${name}() returns trigger language plpgsql as ${quoteBody(refuse)}`,
    `execute format('comment on function %s is %L', ${literal(name)}, ${PLACE})`,
    `declare sealed regclass; begin for sealed in select c.oid from ${tablesOf(store)} loop
      execute format('create trigger holdfast_sealed before insert or update or delete on %s execute function %s()', sealed, ${literal(name)});
    end loop; end`,
  ])
}

export function unseal(store: Store): Promise<void> {
  return run(store, [`drop function ${namesOf(store).nameOf('sealed')} cascade`])
}

/** Returns undefined if the store is not sealed. */
export async function readSeal(store: Store): Promise<'original' | 'copy' | undefined> {
  if (store.dialect.name !== 'postgres') return undefined
  const from = `pg_proc where oid = to_regproc(${literal(namesOf(store).nameOf('sealed'))})`
  // Some hosts restrict pg_control_system, so only a sealed store calls it.
  if ((await store.read(`select 1 from ${from}`)).length === 0) return undefined
  const rows = await store.read(`select 1 from ${from} and obj_description(oid, 'pg_proc') = ${PLACE}`)
  return rows.length > 0 ? 'original' : 'copy'
}

/** A dump restores the seal's function first, but its triggers only after all rows and indexes. */
export async function isCopyComplete(store: Store): Promise<boolean> {
  const rows = await store.read(`select 1 from ${tablesOf(store)}
    having bool_and(exists (select from pg_trigger where tgrelid = c.oid and tgname = 'holdfast_sealed'))`)
  return rows.length > 0
}

async function run(store: Store, statements: readonly string[]): Promise<void> {
  await store.transaction((tx) => tx.execute(`do ${quoteBody(withCitusSettings(statements))}`), {
    mayLackTables: true,
    // Writers lock the tables in any order, so deadlocks are likely.
    retry: { maxAttempts: 100 },
    timeoutMs: 120_000,
  })
}
