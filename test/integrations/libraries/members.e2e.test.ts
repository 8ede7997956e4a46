/** If a library lacks a private member that a guard needs, it is rejected before any callback runs. */
import { expect, it } from 'vitest'
import type { Foreign } from '#support/foreign'
import { connect, freshPlace, type Setup, setups } from './setups.ts'

/** Makes each result of `target[method]` lack `member`. */
function strip(target: Foreign, method: string, member: string): void {
  const original = target[method].bind(target)
  target[method] = (...given: unknown[]) =>
    Object.defineProperty(original(...given), member, { value: undefined })
}

const DAMAGES: Partial<Record<Setup['name'], [member: string, damage: (root: Foreign) => unknown]>> = {
  drizzle: ['session', (db) => Object.assign(db, { session: undefined })],
  kysely: ['provideConnection', (db) => strip(db, 'getExecutor', 'provideConnection')],
  knex: ['_query', (knex) => Object.assign(knex.client, { _query: undefined })],
  'postgres.js': ['handler', (sql) => strip(sql, 'unsafe', 'handler')],
  prisma: ['request', (prisma) => Object.assign(prisma._requestHandler, { request: undefined })],
  typeorm: ['transactionDepth', ({ connection }) => renameDepth(connection)],
}

function renameDepth(source: Foreign): void {
  const original = source.createQueryRunner.bind(source)
  source.createQueryRunner = (mode: string) => {
    const runner = original(mode)
    let depth = 0
    // Return a boxed number, which TypeORM can still compute with, but which fails Holdfast's type check.
    return Object.defineProperty(runner, 'transactionDepth', {
      get: () => (depth === 0 ? 0 : Object(depth)),
      set: (value) => {
        depth = Number(value)
      },
    })
  }
}

it.each(setups.filter(({ name, driver }) => name in DAMAGES && driver !== 'sqlite' && driver !== 'pglite'))(
  'rejects $version $name on $driver if a required private member is missing',
  async (setup) => {
    await using place = await freshPlace(setup)
    await using on = await connect(setup, place.at, 2)
    const [member, damage] = DAMAGES[setup.name] ?? expect.unreachable()
    damage(on.db.root)
    const run = async () => on.db.connect(on.options).transaction(() => expect.unreachable())
    await expect(run()).rejects.toMatchObject({
      code: 'UNSUPPORTED',
      message: expect.stringMatching(`"${member}"; the supported versions are `),
    })
  },
)
