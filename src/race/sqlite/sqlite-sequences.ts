import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'

/**
 * Saves the AUTOINCREMENT counters. The returned function restores them, so each run generates the same ids.
 */
export function saveSequences(db: SqliteDatabaseLike): () => void {
  const saved = readSequences(db)
  return () => {
    if (readSequences(db) === saved) return
    // Restore all counters in one statement, so that a crash cannot lose a counter.
    db.prepare(
      'update main.sqlite_sequence set seq = coalesce((select value from json_each(?) where key = name), 0)',
    ).run(saved)
  }
}

/** Returns the counters as JSON, by table. */
function readSequences(db: SqliteDatabaseLike): string {
  if (db.prepare(`select 1 from main.sqlite_master where name = 'sqlite_sequence'`).all().length === 0)
    return '{}'
  const [row] = db
    .prepare('select json_group_object(name, seq) as json from main.sqlite_sequence where seq <> 0')
    .all()
  return (row as { json: string }).json
}
