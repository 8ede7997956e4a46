/** Copying a migrated SQLite file is much faster than migrating one, so each process migrates only once. */
import { readFileSync, writeFileSync } from 'node:fs'
import { holdfast } from 'holdfast'
import { tempFolder } from '../files.ts'
import { openSqlite } from '../sqlite.ts'

let template: Promise<Buffer> | undefined

/** Creates `file` with Holdfast's tables and a store id of its own. */
export async function createMigratedSqlite(file: string): Promise<void> {
  template ??= createTemplate()
  writeFileSync(file, await template)
  execute(file, 'update holdfast_schema set store_id = lower(hex(randomblob(16)))')
}

async function createTemplate(): Promise<Buffer> {
  using folder = tempFolder('template')
  const file = folder.file('template.db')
  const hf = holdfast(`sqlite:${file}`)
  await hf.migrate()
  await hf.close()
  execute(file, 'pragma wal_checkpoint(truncate)')
  return readFileSync(file)
}

function execute(file: string, statement: string): void {
  const database = openSqlite(file)
  database.exec(statement)
  database.close()
}
