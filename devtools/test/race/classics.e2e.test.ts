/** Tests five well-known races and their repaired versions, each with a different library. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type FreshDatabase, freshDatabase } from '#support/postgres'
import { explore, type Race } from '../../src/race/index.ts'

interface Example {
  readonly default: readonly [broken: Race, repaired: Race]
  readonly knex?: { destroy(): Promise<unknown> }
  readonly source?: { destroy(): Promise<unknown> }
}

const examples: readonly (readonly [anomaly: string, library: string, load: () => Promise<unknown>])[] = [
  ['lost update', 'pg', () => import('./classics/lost-update.ts')],
  ['write skew', 'Kysely', () => import('./classics/write-skew.ts')],
  ['check-then-insert', 'Drizzle', () => import('./classics/check-then-insert.ts')],
  ['deadlock', 'Knex', () => import('./classics/deadlock.ts')],
  ['phantom', 'TypeORM', () => import('./classics/phantom.ts')],
]

let db: FreshDatabase
const { DATABASE_URL: before } = process.env
beforeAll(async () => {
  db = await freshDatabase()
  process.env.DATABASE_URL = db.url // The examples create their pools from this variable.
})
afterAll(async () => {
  if (before === undefined) delete process.env.DATABASE_URL
  else process.env.DATABASE_URL = before
  await db.drop()
})

describe.each(examples)('%s with %s', (anomaly, _, load) => {
  let example: Example
  beforeAll(async () => {
    example = (await load()) as Example
  })
  afterAll(async () => {
    const { store } = example.default[0].definition as { store: { end(): Promise<void> } }
    await Promise.all([store.end(), example.knex?.destroy(), example.source?.destroy()])
  })

  it('is found within 8 runs and classified correctly', async () => {
    const { finding, coverage } = await explore(example.default[0], { remedies: false })
    expect(coverage.schedules).toBeLessThanOrEqual(50)
    expect(finding?.run).toBeLessThanOrEqual(8)
    expect(finding?.anomaly).toBe(anomaly)
  })

  it('has no race in any schedule once it is repaired', async () => {
    const { finding, coverage } = await explore(example.default[1])
    expect(finding?.explanation).toBeUndefined()
    expect(coverage.exhaustive).toBe(true)
  })
})
