/** A versioned update asks the catalog for the table's column types and triggers. */
import { updateVersioned } from 'holdfast/lock'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'

let db: FreshHoldfast
beforeAll(async () => {
  db = await freshHoldfast('postgres')
  await db.query(`
    create domain document as jsonb;
    create domain labels as text[];
    create table dish (
      id integer, dropped json, name text, notes json, recipe document, sizes integer[], tags labels,
      version integer not null default 1, changed_at timestamptz not null default now()
    ) partition by list (id);
    alter table dish drop column dropped;
    create table dishes partition of dish default;
    create view menu as select * from dish;
    insert into dish (id) select generate_series(1, 5)`)
})
afterAll(() => db[Symbol.asyncDispose]())

const SCANNED_ROWS = `
  select sum(pg_stat_get_xact_tuples_returned(catalog))
  from unnest('{pg_type,pg_attribute,pg_trigger}'::regclass[]) as catalog`
const CHANGES = { name: 'soup', notes: '10115', recipe: [], sizes: [1, 2], tags: ['hot'] }

it.each([
  [1, 'dish'],
  [2, 'dishes'],
  [3, 'menu'],
])('encodes JSON, arrays and their domains in row %i, through %s', async (id, table) => {
  expect(await updateVersioned(db.hf, table, { id }, 1, CHANGES)).toBe('2')
  const [row] = await db.query(`select to_jsonb(dish) as stored from dish where id = ${id}`)
  expect(row?.stored).toMatchObject(CHANGES)
})

it.each([
  [4, 'counter', 'version'],
  [5, 'timestamp', 'changed_at'],
] as const)('reads the catalog by index for row %i, whose version is a %s', async (id, kind, column) => {
  const scannedRows = await db.hf.transaction(async (tx) => {
    const read = async (select: string) => String((await tx.query(`select (${select})::text as it`))[0]?.it)
    const scanned = async () => Number(await read(SCANNED_ROWS))
    let version = await read(`select ${column} from dish where id = ${id}`)
    // PostgreSQL switches to a cached plan after five executions.
    async function saveTenTimes(): Promise<void> {
      for (let i = 0; i < 10; i++)
        version = await updateVersioned(db.hf, tx, 'dish', { id }, version, CHANGES, { kind, column })
    }
    await saveTenTimes()
    const before = await scanned()
    await saveTenTimes()
    return ((await scanned()) - before) / 10
  })
  expect(scannedRows).toBeLessThan(50)
})
