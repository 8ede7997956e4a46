/** A database for one library, with the errors that Holdfast has logged, and a way to count effects from outside. */
import { silentLog } from 'holdfast'
import { afterAll, beforeAll, beforeEach, onTestFinished, vi } from 'vitest'
import type { Foreign } from '#support/foreign'
import { type Connected, connect, createTables, freshPlace, type Setup } from '../setups.ts'

export const POOL_SIZE = 5

export interface WatchedPlace extends Connected {
  readonly at: string
  /** The messages of the errors that were logged during this test. */
  readonly errors: string[]
  /** Returns the ids in the table `item`. */
  ids(): Promise<number[]>
}

const FUNCTIONS = [
  "create function add(n int) returns int language sql as 'insert into item (id) values (n) returning id'",
  "create procedure book(n int) language sql as 'insert into item (id) values (n)'",
  `create function add_quietly(n int) returns int language plpgsql as
    'begin insert into item (id) values (n); return n; exception when others then return 0; end'`,
  "create function touch(n int) returns int language sql as 'update item set note = ''touched'' where id = n returning id'",
  "create function total() returns int language sql as 'select count(*)::int from item'",
  'create sequence ticket',
]

/** True if the library's calls return their results at once, so that no write can be held back. */
export const isSynchronous = ({ name, driver }: Setup): boolean =>
  driver === 'sqlite' && /^(drizzle|sqlite)/.test(name)

/** Call it in a `describe`. The result is filled in before the first test, and each test begins without rows. */
export function useWatchedPlace(setup: Setup): WatchedPlace {
  const errors: string[] = []
  const on = { errors } as WatchedPlace
  let place: Awaited<ReturnType<typeof freshPlace>>
  beforeAll(async () => {
    place = await freshPlace(setup)
    const error = (message: string, fields: Foreign) => errors.push(`${message}: ${fields.err?.message}`)
    const ids = async () => (await on.read('select id from item order by id')).map(({ id }) => Number(id))
    Object.assign(on, await connect(setup, place.at, POOL_SIZE, { log: { ...silentLog, error } }), {
      at: place.at,
      ids,
    })
    await createTables(on)
    if (setup.driver !== 'sqlite') for (const text of FUNCTIONS) await on.db.raw(on.db.root, text)
  })
  beforeEach(async () => {
    for (const table of ['item', 'marks']) await on.db.raw(on.db.root, `delete from ${table}`)
    if (setup.name === 'mikro-orm') on.db.root.clear()
    errors.length = 0
  })
  afterAll(async () => {
    await on[Symbol.asyncDispose]()
    await place[Symbol.asyncDispose]()
  })
  return on
}

/** Until the test ends, Holdfast takes a callback for waiting after this time, and not after five seconds. */
export function shortenWait(shortMs = 100): void {
  const real = globalThis.setInterval
  const spy = vi
    .spyOn(globalThis, 'setInterval')
    .mockImplementation(((run: () => void, ms: number) => real(run, ms === 5_000 ? shortMs : ms)) as never)
  onTestFinished(() => spy.mockRestore())
}
