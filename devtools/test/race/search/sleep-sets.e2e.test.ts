/**
 * Skipping equivalent schedules must not change the set of outcomes.
 * @module-tag slow
 */
import type pg from 'pg'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type FreshPool, freshPool, inTransaction } from '#support/postgres'
import { defineRace, explore, type RaceDatabase, type RaceDefinition } from '../../../src/race/index.ts'
import { Noise, outcomeOf } from '../../../src/race/oracle/noise.ts'
import { openPgBackend } from '../../../src/race/postgres/pg-backend.ts'
import { readRelations } from '../../../src/race/postgres/pg-catalog.ts'
import { seeded } from '../../../src/race/scheduler/random.ts'
import { Execution } from '../../../src/race/search/execution.ts'
import { follow, PreemptionSearch } from '../../../src/race/search/preemption-search.ts'
import { classifyStatement } from '../../../src/sql/classify-statement.ts'
import type { Relations } from '../../../src/sql/relations.ts'

let db: FreshPool
beforeAll(async () => {
  db = await freshPool()
  await db.pool.query(`
    create table owner (id int primary key, n int not null);
    create table thing (id int primary key, n int not null);
    create table part (id serial primary key, owner int not null references owner, n int not null);
    create table log (n int not null);
    create table parent (id int primary key);
    create table child (id int primary key, parent int not null references parent on delete cascade);
    create table page (id int primary key, child int not null references child);
    create function note() returns trigger language plpgsql as 'begin insert into log values (1); return old; end';
    create trigger noted after delete on child for each row execute function note()`)
})
afterAll(() => db.drop())

const setup = (on: RaceDatabase) =>
  on.query(
    `delete from part; delete from owner; delete from thing;
     insert into owner values (1, 10), (2, 20); insert into thing values (1, 10), (2, 20)`,
  )

type Query = (text: string) => Promise<pg.QueryResult>
type Seen = { carried: number; readonly read: unknown[] }

/** The statements of generated tasks. Writes depend on earlier reads, so the order affects the outcome. */
const STATEMENTS: readonly ((query: Query, seen: Seen, id: number) => Promise<unknown>)[] = [
  ...['owner', 'thing'].flatMap((table) => [
    (query: Query, seen: Seen, id: number) => read(query, seen, `select n from ${table} where id = ${id}`),
    (query: Query, seen: Seen, id: number) =>
      read(query, seen, `select n from ${table} where id = ${id} for update`),
    (query: Query, seen: Seen, id: number) =>
      query(`update ${table} set n = n * 3 + ${seen.carried} where id = ${id}`),
    (query: Query, seen: Seen) => read(query, seen, `select sum(n)::int as n from ${table}`),
  ]),
  (query, seen, id) => query(`insert into part (owner, n) values (${id}, ${seen.carried})`),
  (query, seen) => read(query, seen, 'select count(*)::int as n from part'),
  (query, _, id) => query(`delete from owner where id = ${id}`),
]

async function read(query: Query, seen: Seen, text: string): Promise<void> {
  const { rows } = await query(text)
  seen.read.push(rows[0]?.n ?? null)
  seen.carried += rows[0]?.n ?? 0
}

/**
 * Generates two tasks with up to three statements, usually in a transaction, or three tasks with up to two
 * statements and no transaction.
 */
function generate(seed: number): RaceDefinition['tasks'] {
  const random = seeded(seed)
  const below = (limit: number): number => Math.floor(random() * limit)
  const three = seed % 3 === 0
  const task = (index: number) => {
    const transaction = !three && below(4) > 0
    const steps = Array.from({ length: 1 + below(three ? 2 : 3) }, () => ({
      act: STATEMENTS[below(STATEMENTS.length)] as (typeof STATEMENTS)[0],
      id: 1 + below(2),
    }))
    return async () => {
      const seen: Seen = { carried: index + 1, read: [] }
      const all = async (query: Query): Promise<void> => {
        for (const { act, id } of steps) await act(query, seen, id)
      }
      if (transaction) await inTransaction(db.pool, (client) => all((text) => client.query(text)))
      else await all((text) => db.pool.query(text))
      return seen.read
    }
  }
  return Object.fromEntries((three ? ['a', 'b', 'c'] : ['a', 'b']).map((name, index) => [name, task(index)]))
}

interface Found {
  readonly schedules: number
  /** Each outcome, together with whether its schedule deadlocked. */
  readonly outcomes: ReadonlySet<string>
}

/** Runs every schedule of the systematic search. */
async function search(tasks: RaceDefinition['tasks'], skipEquivalent: boolean): Promise<Found> {
  const definition = defineRace('generated', { store: db.pool, setup, tasks })
  const ground = await openPgBackend(definition, { stallTimeoutMs: 5_000, seconds: 60 })
  try {
    const execution = new Execution(
      definition,
      { seed: 1, stallTimeoutMs: 5_000, spinTimeoutMs: 30_000 },
      ground,
    )
    const systematic = new PreemptionSearch({ skipEquivalent })
    const outcomes = new Set<string>()
    let schedules = 0
    for (let turn = systematic.next(); turn !== undefined; turn = systematic.next()) {
      if (turn.kind !== 'prefix') continue
      const { run, snapshot } = await execution.run(follow(turn.prefix.choices, String))
      const outcome = outcomeOf(snapshot, new Noise())
      schedules += 1
      outcomes.add(JSON.stringify([outcome, run.deadlock !== undefined]))
      systematic.learn(turn.prefix, run, execution.footprints(run))
    }
    return { schedules, outcomes }
  } finally {
    await ground.end()
  }
}

/** Set HOLDFAST_SLEEP_SETS=300 for a longer run. */
const RACES = Number(process.env.HOLDFAST_SLEEP_SETS ?? 12)

it(`${RACES} generated races have the same outcomes without their equivalent schedules`, async () => {
  let [all, fewer] = [0, 0]
  for (let seed = 1; seed <= RACES; seed += 1) {
    const tasks = generate(seed)
    const [whole, reduced] = [await search(tasks, false), await search(tasks, true)]
    expect([...reduced.outcomes].sort(), `seed ${seed}`).toEqual([...whole.outcomes].sort())
    all += whole.schedules
    fewer += reduced.schedules
  }
  expect(fewer).toBeLessThan(0.8 * all)
}, 600_000)

it('treats a statement as opaque if it cascades to a table with a trigger or reads a sequence', async () => {
  const relations = (await readRelations(db.pool)) as Relations
  const kind = (text: string) => classifyStatement(text, [], relations).kind
  expect(kind('delete from parent where id = 1')).toBe('opaque')
  expect(kind('delete from child where id = 1')).toBe('opaque')
  expect(kind('select n from owner, part_id_seq')).toBe('opaque')
  expect(kind('select id from parent')).toBe('access')
  // The insert only locks the referenced row, which does not fire the trigger.
  expect(kind('insert into page values (1, 1)')).toBe('access')
})

it('reports whether the search was exhaustive or skipped equivalent schedules', async () => {
  const tasks = {
    a: () => inTransaction(db.pool, (client) => client.query('update owner set n = 1 where id = 1')),
    b: () => inTransaction(db.pool, (client) => client.query('update thing set n = 1 where id = 1')),
  }
  const look = (skipEquivalent: boolean) =>
    explore(defineRace('apart', { store: db.pool, setup, tasks }), { skipEquivalent })
  const [{ coverage: whole }, { coverage: reduced }] = [await look(false), await look(true)]
  expect(whole).toMatchObject({ exhaustive: true, upToEquivalence: true })
  expect(reduced).toMatchObject({ exhaustive: false, upToEquivalence: true })
  expect(reduced.schedules).toBeLessThan(whole.schedules)
})
