import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { failpointNames, seededRandom } from 'holdfast/internal/testing'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { endLeases } from '#support/leases'
import { freshDatabase } from '#support/postgres'
import { type Exit, startFixture } from '#support/process'
import { SEED } from '#support/random/cases'
import { openSqlite } from '#support/sqlite'
import { openStoreAt } from '#support/store-at'
import {
  type Database,
  databasesOf,
  ORDERS_PER_ROUND,
  type PipelineArguments,
  type PipelineReport,
  type Place,
  type Route,
  tableIn,
  WORK_TABLES,
} from './pipeline-arguments.ts'

type Kind = Place['kind']
type Without = NonNullable<PipelineArguments['without']>

const PIPELINE = new URL('./pipeline.ts', import.meta.url)

const TABLES = [
  'create table orders (id text primary key)',
  'create table settled (order_id text not null)',
  'create table payments (order_id text not null)',
]

/** The databases of one pipeline. The audit reads them with plain SQL, independently of Holdfast. */
interface Databases extends AsyncDisposable {
  readonly place: Place
  /** Returns the first column of the result. */
  query(database: Database, text: string): Promise<unknown[]>
}

async function openDatabases(kind: Kind, route: Route): Promise<Databases> {
  const firstColumn = (rows: readonly unknown[]) => rows.map((row) => Object.values(row as object)[0])
  if (kind === 'postgres') {
    const database = await freshDatabase()
    const client = new pg.Client({ connectionString: database.url })
    await client.connect()
    for (const text of TABLES) await client.query(text)
    return {
      place: { kind, route, at: database.url },
      query: async (_database, text) => firstColumn((await client.query(text)).rows),
      [Symbol.asyncDispose]: async () => {
        await client.end()
        await database.drop()
      },
    }
  }
  const folder = tempFolder('crash')
  for (const name of databasesOf(route)) {
    const db = openSqlite(folder.file(`${name}.db`))
    db.exec('pragma journal_mode = wal')
    for (const text of TABLES) db.exec(text)
    db.close()
  }
  return {
    place: { kind, route, at: folder.path },
    async query(name, text) {
      const db = openSqlite(folder.file(`${name}.db`))
      try {
        return firstColumn(db.prepare(text).all())
      } finally {
        db.close()
      }
    },
    [Symbol.asyncDispose]: async () => folder.remove(),
  }
}

/** Runs the pipeline until `failpoint` kills it. Then expires all leases, so that the next run need not wait. */
async function killPipeline(
  { place }: Databases,
  given: Omit<PipelineArguments, keyof Place> & { failpoint: string },
): Promise<void> {
  const { exit, report, stderr } = await runPipeline({ ...place, ...given })
  const problem = `${given.failpoint} was not reached in run ${given.run}\n${JSON.stringify(report)}\n${stderr}`
  expect(exit, problem).toEqual({ code: null, signal: 'SIGKILL' })
  for (const name of databasesOf(place.route)) {
    const at = place.kind === 'postgres' ? place.at : join(place.at, `${name}.db`)
    await using opened = openStoreAt(at, { schema: name })
    await endLeases(opened.store)
  }
}

async function runPipeline(
  given: PipelineArguments & { failpoint?: string },
): Promise<{ exit: Exit; report: PipelineReport | undefined; stderr: string }> {
  const { failpoint, ...args } = given
  const child = startFixture<PipelineReport>(PIPELINE, {
    args: [JSON.stringify(args)],
    env: { HOLDFAST_FAILPOINTS: failpoint ?? '' },
  })
  const ended = await Promise.race([child.exited, sleep(180_000, undefined, { ref: false })])
  if (ended === undefined) {
    await child.kill()
    throw new Error(
      `run ${given.run} did not end within 180 s (${failpoint ?? 'no failpoint'})\n${child.stderr()}`,
    )
  }
  return { exit: ended, report: child.lines[0], stderr: child.stderr() }
}

interface Audit {
  readonly paidTwice: unknown[]
  readonly settledTwice: unknown[]
  readonly unpaid: unknown[]
  readonly unsettled: unknown[]
  /** Holdfast's tables in which work is left. */
  readonly left: string[]
}

async function audit({ place, query }: Databases): Promise<Audit> {
  const pay = place.route === 'queue' ? 'shop' : 'pay'
  const paid = new Set(await query(pay, 'select order_id from payments'))
  const orders = await query('shop', 'select id from orders order by id')
  const left = []
  for (const name of databasesOf(place.route))
    for (const table of WORK_TABLES)
      if ((await query(name, `select 1 from ${tableIn(place, name, table)} limit 1`)).length > 0)
        left.push(`${name}: ${table}`)
  return {
    paidTwice: await query(pay, 'select order_id from payments group by order_id having count(*) > 1'),
    settledTwice: await query('shop', 'select order_id from settled group by order_id having count(*) > 1'),
    unpaid: orders.filter((id) => !paid.has(id)),
    unsettled: await query('shop', 'select id from orders where id not in (select order_id from settled)'),
    left,
  }
}

const CLEAN: Audit = { paidTwice: [], settledTwice: [], unpaid: [], unsettled: [], left: [] }

/** A consumer reaches this failpoint only if an earlier process was killed in a handler. */
const AFTER_CRASH = 'inbox.consume.counted'
const IN_HANDLER = 'inbox.handle.worked=kill@1'

/** Returns all failpoints on the path of a message. A new failpoint there joins the test by itself. */
function failpointsOn({ kind, route }: Place): string[] {
  const notOnRoute = route === 'broker' ? /^queue\./ : /^(outbox\.relay\.(?!moving)|store-queue\.append\.)/
  const onSqliteOnly = ['queue.move.copied', 'queue.claim.deleted']
  return failpointNames.filter(
    (name) =>
      /^(store\.commit|lease|outbox|inbox|queue|store-queue)\./.test(name) &&
      !notOnRoute.test(name) &&
      (kind === 'sqlite' || !onSqliteOnly.includes(name)),
  )
}

/**
 * Kills the pipeline once at each failpoint. After each kill, audits the databases and restarts the pipeline.
 */
export function describeCrashes(kind: Kind): void {
  describe(`crashes of a pipeline on ${kind} (HOLDFAST_TEST_SEED=${SEED})`, () => {
    it.each(['queue', 'broker'] as const)(
      'loses nothing and applies nothing twice through a %s, wherever the process is killed',
      async (route) => {
        await using databases = await openDatabases(kind, route)
        const { place } = databases
        let run = 0
        const first = await runPipeline({ ...place, run })
        expect(first.exit, first.stderr).toEqual({ code: 0, signal: null })
        expect(await audit(databases), first.stderr).toEqual(CLEAN)
        const hits = new Map([...(first.report?.hits ?? []), [AFTER_CRASH, 1]])
        // A run without crashes must reach every failpoint. Otherwise some failpoints would not be tested.
        expect([...hits.keys()].sort()).toEqual(expect.arrayContaining(failpointsOn(place)))

        const random = seededRandom(SEED)
        for (const name of failpointsOn(place).sort(() => random() - 0.5)) {
          if (name === AFTER_CRASH) await killPipeline(databases, { run: ++run, failpoint: IN_HANDLER })
          const failpoint = `${name}=kill@${1 + Math.floor(random() * Math.min(100, hits.get(name) as number))}`
          await killPipeline(databases, { run: ++run, failpoint })
          expect(await audit(databases), `after ${failpoint} in run ${run}`).toMatchObject({
            paidTwice: [],
            settledTwice: [],
          })
        }
        const last = await runPipeline({ ...place, run: ++run })
        expect(await audit(databases), last.stderr).toEqual(CLEAN)
        expect(last.exit, last.stderr).toEqual({ code: 0, signal: null })
        const orders = await databases.query('shop', 'select id from orders')
        expect(orders.length).toBeGreaterThanOrEqual(2 * ORDERS_PER_ROUND)
      },
      600_000,
    )

    it('negative control: applies a message twice after a crash if there is no idempotency record', async () => {
      // Crash at the first commit, which is certainly a payment. The second may belong to the shop, which
      // still writes idempotency records.
      const found = await crashWithout('idempotency record', 'inbox.consume.committed=kill@1')
      expect(found.paidTwice).not.toEqual([])
    })

    it('negative control: loses messages in a crash if they are acknowledged before the commit', async () => {
      const found = await crashWithout('ack after commit', IN_HANDLER)
      expect(found.unpaid).not.toEqual([])
    })

    it('negative control: loses the reply in a crash if it is sent without the outbox', async () => {
      const found = await crashWithout('outbox', 'pipeline.paid=kill@1')
      expect(found.unpaid).toEqual([])
      expect(found.unsettled).not.toEqual([])
    })
  })

  async function crashWithout(without: Without, failpoint: string): Promise<Audit> {
    await using databases = await openDatabases(kind, 'broker')
    await killPipeline(databases, { run: 0, without, failpoint })
    // Only the idempotency record matters after the crash. The other two mechanisms matter before it.
    const after = await runPipeline({
      ...databases.place,
      run: 0,
      ...(without === 'idempotency record' && { without }),
    })
    expect(after.exit, after.stderr).toEqual({ code: 0, signal: null })
    return await audit(databases)
  }
}
