/**
 * Runs two concurrent statements on one lock. A third connection locks the row until both statements wait for
 * it. PostgreSQL then runs them in arrival order, so each pair can be tested in both orders.
 */
import { randomUUID } from 'node:crypto'
import pg from 'pg'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import type { StoreAt } from '#support/store-at'
import { storeOnPool } from '#support/store-at'
import { freshStore } from '#support/stores'
import { until } from '#support/wait'
import type { LockEngine, LockRequest } from '../../../src/concurrency/lock/engine.ts'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import { type Sql, sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { lockAhead, passTime, request, storedHolders, TTL_MS } from './stored-lock.ts'

let opened: StoreAt
let other: pg.Pool
let store: Store
let a: LockEngine
let b: LockEngine
let name: string
const tokens = new Set<bigint>()
beforeAll(async () => {
  opened = await freshStore('postgres')
  other = new pg.Pool({ connectionString: opened.at })
  other.on('error', () => {})
  store = opened.store
})
afterAll(async () => {
  await other.end()
  await opened[Symbol.asyncDispose]()
})
beforeEach(async () => {
  a = storeLocks(store)
  b = storeLocks(storeOnPool(other))
  tokens.clear()
  name = await lockAhead(store)
})

type Call = () => Promise<unknown>

/** Starts `first`, and starts `second` as soon as `first` waits for the row. Returns both results. */
async function inOrder(first: Call, second: Call): Promise<[unknown, unknown]> {
  const blocker = await other.connect()
  try {
    await blocker.query('begin')
    await blocker.query('select from holdfast_lock where name = $1 for update', [name])
    const answers: Promise<unknown>[] = []
    for (const call of [first, second]) {
      answers.push(call())
      await until(
        async () => {
          const { rows } = await other.query(
            "select count(*)::int as n from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock' and query like '%holdfast_lock%'",
          )
          return rows[0].n === answers.length
        },
        { what: `${answers.length} statements that wait for the row` },
      )
    }
    await blocker.query('commit')
    return (await Promise.all(answers)) as [unknown, unknown]
  } finally {
    await blocker.query('rollback')
    blocker.release()
  }
}

const join = { wait: true }
/**
 * Requests the lock and returns the kind of the reply. If the lock is granted, the result also has the
 * token's position among all tokens so far: `held 2` means the second lowest token.
 */
const take = async (engine: LockEngine, asked: LockRequest): Promise<string> => {
  const answer = await engine.enqueue(asked, join)
  if (answer.kind !== 'held') return answer.kind
  tokens.add(answer.token)
  return `held ${[...tokens].filter((token) => token <= answer.token).length}`
}

interface Race {
  /** The operation of client `a`. It races with a new request (`theirs`) from client `b`. */
  readonly operation: (mine: LockRequest) => Promise<unknown>
  /** Prepares the lock before the race. */
  readonly before: (mine: LockRequest) => Promise<unknown>
  /**
   * The expected values if `operation` runs first: its result, the reply that client `b` receives, and the
   * holders in the lock's row.
   */
  readonly first: readonly [unknown, string, readonly string[]]
  /** The same expectations if `operation` runs second. */
  readonly second: readonly [unknown, string, readonly string[]]
}

const hold = (mine: LockRequest) => take(a, mine)
const free = async (mine: LockRequest) => {
  await take(a, mine)
  await a.release(mine)
}

const races: Record<string, Race> = {
  'another request for a free lock': {
    before: free,
    operation: (mine) => take(a, mine),
    first: ['held 2', 'waiting', ['mine', 'theirs']],
    second: ['waiting', 'held 2', ['theirs', 'mine']],
  },
  'another request for an expired lock': {
    before: async () => {
      await take(a, request(name))
      await passTime(store, TTL_MS + 1)
    },
    operation: (mine) => take(a, mine),
    first: ['held 2', 'waiting', ['mine', 'theirs']],
    second: ['waiting', 'held 2', ['theirs', 'mine']],
  },
  'a release by the only holder': {
    before: hold,
    operation: (mine) => a.release(mine),
    first: [true, 'held 2', ['theirs']],
    second: [true, 'waiting', ['theirs']],
  },
  'a renewal by the only holder': {
    before: hold,
    operation: async (mine) => (await a.renew(mine)) !== undefined,
    first: [true, 'waiting', ['mine', 'theirs']],
    second: [true, 'waiting', ['mine', 'theirs']],
  },
  'a repeated request by the only holder': {
    before: hold,
    operation: (mine) => take(a, mine),
    first: ['held 1', 'waiting', ['mine', 'theirs']],
    second: ['held 1', 'waiting', ['mine', 'theirs']],
  },
  'a release by force': {
    before: hold,
    operation: async () => (await a.forceRelease(name)) !== undefined,
    first: [true, 'held 2', ['theirs']],
    second: [true, 'waiting', ['theirs']],
  },
}

describe.each(Object.entries(races))(
  'a new lock request that races with %s',
  (_, { before, operation, first, second }) => {
    it.each(['comes after it', 'comes before it'])('is not lost if it %s', async (order) => {
      const [mine, theirs] = [request(name), request(name)]
      await before(mine)
      const one = () => operation(mine)
      const two = () => take(b, theirs)
      const after = order === 'comes after it'
      const answers = after ? await inOrder(one, two) : (await inOrder(two, one)).reverse()
      const holders = await storedHolders(store, name)
      const names = { [mine.holder]: 'mine', [theirs.holder]: 'theirs' }
      expect([...answers, holders.map((holder) => names[holder] ?? holder)]).toEqual(after ? first : second)
      // The new request was not lost: it gets the lock after the other holder has left.
      if (holders.includes(mine.holder)) await a.release(mine)
      expect(await take(b, theirs)).toMatch(/^held/)
      expect(await b.release(theirs)).toBe(true)
      expect(await storedHolders(store, name)).toEqual([])
    })
  },
)

it('grants a new lock to one of two concurrent requests and queues the other', async () => {
  name = randomUUID()
  const [mine, theirs] = [request(name), request(name)]
  const answers = await Promise.all([take(a, mine), take(b, theirs)])
  const info = await a.show(name)
  const [held, waiting] = [info?.holders[0]?.token as bigint, info?.waiters[0]?.token]
  expect(answers.sort()).toEqual(['held 1', 'waiting'])
  expect(waiting).toBeGreaterThan(held)
  expect(await storedHolders(store, name)).toHaveLength(2)
})

it.each(['enqueue', 'renew'] as const)(
  '%s reads the database clock only after it has acquired the row lock',
  async (method) => {
    const [mine, theirs] = [request(name), request(name)]
    await take(a, mine)
    await take(b, theirs)
    const changed = async (statement: Sql) =>
      Number((await store.query<{ changed_ms: string }>(statement))[0]?.changed_ms)
    // Both statements wait for a third connection that locks the row. The first statement reads the clock 50 ms
    // after that connection has released the row.
    const slowNow = sql`(select ${store.dialect.nowMs} from pg_sleep(0.05) where l.name is not null)`
    const [firstMs] = await inOrder(
      () =>
        changed(sql`insert into holdfast_lock as l values (${name}, 0, '[]', 0)
      on conflict (name) do update set changed_ms = ${slowNow} returning changed_ms`),
      () => b[method](theirs, join),
    )
    expect(
      await changed(sql`select changed_ms from holdfast_lock where name = ${name}`),
    ).toBeGreaterThanOrEqual(firstMs as number)
  },
)
