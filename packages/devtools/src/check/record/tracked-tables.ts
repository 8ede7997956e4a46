import { HoldfastError } from 'holdfast/internal'
import type { RecordedResult } from './intercept-query.ts'
import type { RecordedPool } from './recorded-pool.ts'

/** For each table, the name of its version column, or the names of its version and key columns. */
export type VersionColumns = Readonly<
  Record<string, string | { readonly version: string; readonly key?: string }>
>

/** A recorded table, with the server's numbers (`attnum`) of its key and version columns. */
export interface TrackedTable {
  /** The name as written in the options. */
  readonly name: string
  /** The name without the schema. */
  readonly bare: string
  readonly key: number
  readonly version: number
}

/** Looks up the tables in the catalog. Names without a schema are resolved through the search path. */
export async function readTrackedTables(
  pool: RecordedPool,
  versions: VersionColumns,
): Promise<Map<number, TrackedTable>> {
  const wanted = Object.entries(versions).map(([name, given]) => ({
    name,
    version: typeof given === 'string' ? given : given.version,
    key: typeof given === 'string' ? 'id' : (given.key ?? 'id'),
  }))
  const { rows } = await pool.query(
    `select w.name, c.oid::int8::text as oid, c.relname as bare,
       (select attnum from pg_attribute where attrelid = c.oid and attname = w.key and not attisdropped) as key,
       (select attnum from pg_attribute where attrelid = c.oid and attname = w.version and not attisdropped) as version
     from unnest($1::text[], $2::text[], $3::text[]) as w (name, key, version)
     left join pg_class c on c.oid = to_regclass(w.name)`,
    [wanted.map((w) => w.name), wanted.map((w) => w.key), wanted.map((w) => w.version)],
  )
  const found = rows as {
    name: string
    oid: string | null
    bare: string
    key: number | null
    version: number | null
  }[]
  const problems = found.flatMap(({ name, oid, key, version }) => {
    const columns = wanted.find((w) => w.name === name)
    if (oid === null) return [`table ${name} does not exist`]
    return [
      ...(key === null ? [`table ${name} has no column ${columns?.key}`] : []),
      ...(version === null ? [`table ${name} has no column ${columns?.version}`] : []),
    ]
  })
  if (problems.length > 0) throw new HoldfastError('CONFIG_INVALID', { subject: 'record', problems })
  return new Map(
    found.map(({ name, oid, bare, key, version }) => [
      Number(oid),
      { name, bare, key: key as number, version: version as number },
    ]),
  )
}

/** Locates each table's key and version columns in a result. Skips a table if either is missing. */
export function findTrackedColumns(
  tables: ReadonlyMap<number, TrackedTable>,
  fields: NonNullable<RecordedResult['fields']>,
): { table: TrackedTable; key: number; version: number }[] {
  const found: { table: TrackedTable; key: number; version: number }[] = []
  for (const [oid, table] of tables) {
    const key = fields.findIndex((f) => f.tableID === oid && f.columnID === table.key)
    const version = fields.findIndex((f) => f.tableID === oid && f.columnID === table.version)
    if (key >= 0 && version >= 0) found.push({ table, key, version })
  }
  return found
}
