/** Copies an application's tables from SQLite with the scripts of "Grow your system". Only the project `libraries` runs this file. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshPool } from '#support/postgres'
import { openSqlite } from '#support/sqlite'
import { holdfast as cli } from '../../cli/run.ts'
import { GUIDE, runScript, SEQUENCES_SQL, scriptWith } from '../../system/docs/growth-guide.ts'
import { ENV, installPackages } from './install.ts'

/** More than two pages. Each order has three tags, so that a page of the join table ends within an order. */
const ORDERS = 1_100
const LARGE = 2n ** 62n
const DEFERRED = 'deferrable initially deferred'
/** The index of the order whose details are a JSON null. */
const JSON_NULL = 1
const SECONDS = 1_790_000_000
const ROWS = `const tags = [{ id: 'gift' }, { id: 'Hot' }, { id: 'vegan' }]
  const orders = Array.from({ length: ${ORDERS} }, (_, i) => ({
    customerId: 1, isPaid: i % 2 === 0, createdAt: new Date((${SECONDS} + i) * 1000),
    details: i % 3 === 0 ? undefined : [{ dish: 'crème "brûlée"', i }], number: ${LARGE}n + BigInt(i),
  }))`

interface Application {
  readonly script: string
  /** The tables of the customers, orders and tags, and then the join table and its two columns. */
  readonly names: readonly string[]
  /** The types of an id, a boolean, a timestamp, JSON and a 64-bit integer. */
  readonly types: Record<'sqlite' | 'postgres', readonly string[]>
  readonly files: Record<string, string>
  readonly seed: string
}

function tablesOf({ names, types }: Application, database: 'sqlite' | 'postgres'): string {
  const [customers, orders, tags, links, orderId, tagId] = names.map((name) => `"${name}"`)
  const [id, boolean, timestamp, json, bigint] = types[database]
  return `
    create table ${customers} (id ${id}, "lastOrderId" integer);
    create table ${orders} (
      id ${id}, "customerId" integer not null references ${customers} (id), "isPaid" ${boolean} not null,
      "createdAt" ${timestamp} not null, details ${json}, number ${bigint} not null,
      "replacedById" integer constraint replaced_by references ${orders} (id), legacy text
    );
    create table ${tags} (id text primary key);
    create table ${links} (
      ${orderId} integer references ${orders} (id), ${tagId} text references ${tags} (id), primary key (${orderId}, ${tagId})
    )`
}

const AUTOINCREMENT = 'integer primary key autoincrement'
const IDENTITY = 'integer primary key generated always as identity'
const NAMES = ['customers', 'orders', 'tags', 'orderTags', 'orderId', 'tagId']

const PRISMA_SCHEMA = `
  generator client {
    provider = "prisma-client"
    output = "./generated"
  }
  datasource db {
    provider = "sqlite"
  }
  model Customer {
    id Int @id @default(autoincrement())
    lastOrderId Int?
    orders Order[]
  }
  model Order {
    id Int @id @default(autoincrement())
    customerId Int
    customer Customer @relation(fields: [customerId], references: [id])
    isPaid Boolean
    createdAt DateTime @default(now())
    details Json?
    number BigInt
    replacedById Int?
    legacy String? @ignore
    tags Tag[]
  }
  model Tag {
    id String @id
    orders Order[]
  }`

const APPLICATIONS: Record<string, Application> = {
  Prisma: {
    script: scriptWith('conversions').replace(/const primaryKeys = .*\n.*/, scriptWith('_OrderToTag')),
    names: ['Customer', 'Order', 'Tag', '_OrderToTag', 'A', 'B'],
    types: {
      sqlite: [AUTOINCREMENT, 'BOOLEAN', 'DATETIME', 'JSONB', 'BIGINT'],
      postgres: ['serial primary key', 'boolean', 'timestamp(3)', 'jsonb', 'bigint'],
    },
    files: {
      'schema.prisma': PRISMA_SCHEMA,
    },
    // After an upgrade of Prisma, a column can have both formats of a DateTime.
    seed: `import { PrismaBetterSqlite3 } from '@prisma/adapter-better-sqlite3'
      import { Prisma, PrismaClient } from './generated/client.ts'
      const [former, prisma] = ['unixepoch-ms', 'iso8601'].map(
        (timestampFormat) => new PrismaClient({ adapter: new PrismaBetterSqlite3({ url: 'file:shop.db' }, { timestampFormat }) }),
      )
      orders[${JSON_NULL}].details = Prisma.JsonNull
      await prisma.customer.create({ data: {} })
      await former.order.createMany({ data: orders.slice(0, 700) })
      await prisma.order.createMany({ data: orders.slice(700) })
      await prisma.tag.createMany({ data: tags })
      await prisma.$executeRawUnsafe('insert into _OrderToTag select o.id, t.id from "Order" as o, Tag as t')`,
  },
  'no ORM': {
    script: scriptWith('conversions'),
    names: NAMES,
    types: {
      sqlite: [AUTOINCREMENT, 'integer', 'integer', 'text', 'integer'],
      postgres: [IDENTITY, 'boolean', 'timestamptz', 'jsonb', 'bigint'],
    },
    files: {},
    seed: `import Database from 'better-sqlite3'
      const db = new Database('shop.db')
      db.exec('begin; insert into customers (id) values (1)')
      orders[${JSON_NULL}].details = null
      for (const { isPaid, createdAt, details, number } of orders)
        db.prepare('insert into orders values (null, 1, ?, ?, ?, ?, null, null)').run(+isPaid, createdAt / 1000, JSON.stringify(details) ?? null, number)
      for (const { id } of tags) db.prepare('insert into tags values (?)').run(id)
      db.exec('insert into orderTags select orders.id, tags.id from orders, tags; commit')`,
  },
}

/** Writes the application into a folder that sees the newest libraries, and Holdfast through its parent. */
function createProject({ files }: Application): string {
  const folder = tempFolder('copy-tables')
  onTestFinished(folder.remove)
  const cwd = folder.file('shop')
  mkdirSync(cwd)
  symlinkSync(join(root, 'node_modules'), folder.file('node_modules'))
  symlinkSync(join(installPackages('newest').cwd, 'node_modules'), join(cwd, 'node_modules'))
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(join(cwd, name), text)
    if (name.endsWith('.prisma'))
      execFileSync(process.execPath, ['node_modules/prisma/build/index.js', 'generate', '--schema', name], {
        cwd,
        env: ENV,
        stdio: 'pipe',
      })
  }
  return cwd
}

it.each(Object.entries(APPLICATIONS))(
  'copies every row and value from SQLite with %s',
  async (_, application) => {
    const cwd = createProject(application)
    const { url, pool, drop } = await freshPool()
    onTestFinished(drop)
    const run = (text: string) => runScript(text, cwd, url)
    const [customers, orders, , links] = application.names
    const file = openSqlite(join(cwd, 'shop.db'))
    file.exec(tablesOf(application, 'sqlite'))
    file.close()
    await run(`${ROWS}\n${application.seed}`)
    const seeded = openSqlite(join(cwd, 'shop.db'))
    seeded.exec(`
      update "${orders}" set "replacedById" = ${ORDERS}, legacy = 'kept';
      update "${customers}" set "lastOrderId" = ${ORDERS}`)
    seeded.close()
    await cli(['migrate', '--store', `sqlite:${cwd}/shop.db`])
    await pool.query(tablesOf(application, 'postgres'))
    await pool.query(
      `alter table "${customers}" add constraint last_order foreign key ("lastOrderId") references "${orders}"`,
    )
    const imported = await cli(['store', 'import', `sqlite:${cwd}/shop.db`, '--store', url])
    expect(imported.out).toContain(`  ${links}\n`)

    // The orders refer to a later page of their own table, and they and the customers refer to each other.
    async function alterKeys(mode: string): Promise<void> {
      const [statement = ''] = /(?<=`)alter table [^`]+/.exec(GUIDE) ?? []
      for (const [table, key] of Object.entries({
        [`${orders}`]: 'replaced_by',
        [`${customers}`]: 'last_order',
      }))
        await pool.query(statement.replace('TABLE', table).replace('KEY', key).replace(DEFERRED, mode))
    }
    await expect(run(application.script)).rejects.toThrow('last_order')
    await alterKeys(DEFERRED)

    // A copy that fails in its last table leaves nothing behind, and the comparison says so.
    await pool.query(`alter table "${links}" add constraint closed check (false)`)
    await expect(run(application.script)).rejects.toThrow('"closed"')
    await expect(run(scriptWith('// compare.ts'))).rejects.toMatchObject({
      stdout: expect.stringContaining(`DIFFERS ${orders}: 0 of ${ORDERS} rows`),
    })
    await pool.query(`alter table "${links}" drop constraint closed`)

    await run(application.script)
    await alterKeys('not deferrable')
    await pool.query(SEQUENCES_SQL)
    expect(await run(scriptWith('// compare.ts'))).toContain(`${links}: ${3 * ORDERS} of ${3 * ORDERS} rows`)
    const { rows } = await pool.query(`
    select id, "isPaid", extract(epoch from "createdAt")::float8 as seconds, details, details is null as "isNull", number,
      "replacedById", legacy
    from "${orders}"
    order by id`)
    expect(rows).toEqual(
      Array.from({ length: ORDERS }, (_, i) => ({
        id: i + 1,
        isPaid: i % 2 === 0,
        seconds: SECONDS + i,
        details: i % 3 === 0 || i === JSON_NULL ? null : [{ dish: 'crème "brûlée"', i }],
        isNull: i % 3 === 0,
        replacedById: ORDERS,
        legacy: 'kept',
        number: String(LARGE + BigInt(i)),
      })),
    )
    const next = await pool.query(
      `insert into "${orders}" values (default, 1, true, now(), null, 1) returning id`,
    )
    expect(next.rows).toEqual([{ id: ORDERS + 1 }])
    expect(
      (await pool.query("select from pg_constraint where condeferrable and contype = 'f'")).rows,
    ).toEqual([])
    await expect(pool.query(`delete from "${customers}"`)).rejects.toThrow('foreign key')
  },
)
