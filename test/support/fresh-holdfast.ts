import type { Holdfast, HoldfastOptions, OwnTransaction, Sql } from 'holdfast'
import { openHoldfast } from './database/open-holdfast.ts'
import { createMigratedSqlite } from './database/sqlite-template.ts'
import { tempFolder } from './files.ts'
import { freshDatabase } from './postgres.ts'
import type { StoreKind } from './stores.ts'

export interface FreshHoldfast extends AsyncDisposable {
  readonly hf: Holdfast<OwnTransaction>
  readonly url: string
  /** Runs one statement in its own transaction. */
  query<Row extends object = Record<string, unknown>>(statement: Sql | string): Promise<Row[]>
}

/** Creates and migrates a database as an application does. Disposing of the result drops the database. */
export async function freshHoldfast(kind: StoreKind, options?: HoldfastOptions): Promise<FreshHoldfast> {
  const isCopied = kind === 'postgres' && options?.schema === undefined
  const database = kind === 'postgres' ? await freshDatabase(isCopied ? 'migrated' : 'empty') : undefined
  const folder = database === undefined ? tempFolder('holdfast') : undefined
  const url = database?.url ?? `sqlite:${folder?.file('test.db')}`
  if (folder !== undefined && options?.schema === undefined)
    await createMigratedSqlite(folder.file('test.db'))
  const hf = openHoldfast(url, options)
  if (!isCopied) await hf.migrate()
  return {
    hf,
    url,
    query: (statement) => hf.transaction((tx) => tx.query(statement) as Promise<never[]>),
    async [Symbol.asyncDispose]() {
      await hf.close()
      await database?.drop()
      folder?.remove()
    },
  }
}
