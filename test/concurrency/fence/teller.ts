/**
 * Debits accounts by reading and writing back, each time in a random form. It never looks at its lock's signal. `argv[2]` is a
 * `Setup` as JSON. Each outcome is a line of JSON, and any line on standard input ends the process.
 */
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { isHoldfastError, silentLog } from 'holdfast'
import { createLocks, defineLeader } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { seededRandom } from '../../../src/api/testing/seeded-random.ts'
import { type EngineAt, openEngine, TTL_MS } from './engines.ts'

export interface Setup {
  readonly store: string
  readonly engine: EngineAt | undefined
  readonly namespace: string
  readonly seed: number
  /** The last one belongs to the leader. */
  readonly accounts: number
}

export interface Outcome {
  readonly account: number
  readonly form: string
  readonly result: 'confirmed' | 'refused'
}

type Db = Pick<pg.PoolClient, 'query'>
type Work = () => Promise<unknown>

const setup: Setup = JSON.parse(process.argv[2] ?? '')
const random = seededRandom(setup.seed)
const pick = <T>(choices: Record<string, T>) => {
  const entries = Object.entries(choices)
  return entries[Math.floor(random() * entries.length)] as [string, T]
}
const pool = new pg.Pool({ connectionString: setup.store, max: setup.accounts + 4 })
const hf = holdfast(pool, { log: silentLog })
const locks = createLocks(hf, { engine: setup.engine && openEngine(setup.engine, setup.namespace).engine })
const options = { ttlMs: TTL_MS }
let isStopping = false

async function debit(
  reader: Db,
  account: number,
  write: (send: (db: Db) => Promise<unknown>) => Promise<unknown>,
) {
  const { rows } = await reader.query('select balance from account where id = $1', [account])
  await sleep(50 + random() * 100)
  await write((db) =>
    db.query('update account set balance = $1 where id = $2', [rows[0].balance - 1, account]),
  )
}

async function withClient(work: (client: Db) => Promise<unknown>): Promise<void> {
  const client = await pool.connect()
  await work(client).finally(() => client.release())
}

const byHand = (work: (client: Db) => Promise<unknown>) =>
  withClient(async (client) => {
    await client.query('begin')
    try {
      await work(client)
      await client.query('commit')
    } catch (error) {
      await client.query('rollback')
      throw error
    }
  })

/** Unlike `acquire`, `tryAcquire` sends only one request, which a pause can cut off. */
function unlessInterrupted(error: unknown): undefined {
  if (!isHoldfastError(error, 'LOCK_ENGINE_UNAVAILABLE')) throw error
}

const LOCKS: Record<string, (name: string, work: Work) => Promise<unknown>> = {
  withLock: (name, work) => locks.withLock(name, work, options),
  async 'await using'(name, work) {
    await using _lock = await locks.acquire(name, options)
    await work()
  },
  async 'a set'(name, work) {
    const set = await locks.acquire([name, `${name}/more`], options)
    await work().finally(() => set[Symbol.asyncDispose]())
  },
  async tryAcquire(name, work) {
    for (; ; await sleep(10)) {
      await using lock = await locks.tryAcquire(name, options).catch(unlessInterrupted)
      if (lock !== undefined) return await work()
    }
  },
}

const WRITES: Record<
  string,
  (account: number, underLock: (work: Work) => Promise<unknown>) => Promise<unknown>
> = {
  'a single write': (account, under) => under(() => debit(pool, account, (send) => send(pool))),
  'a client': (account, under) => under(() => withClient((db) => debit(db, account, (send) => send(db)))),
  'a transaction': (account, under) =>
    under(() => hf.transaction((tx) => debit(tx, account, (send) => send(tx)))),
  'a read and a transaction': (account, under) =>
    under(() => debit(pool, account, (send) => hf.transaction(send))),
  BEGIN: (account, under) => under(() => byHand((db) => debit(db, account, (send) => send(db)))),
  'inside a transaction': (account, under) =>
    hf.transaction((tx) => under(() => debit(tx, account, (send) => send(tx)))),
  'inside BEGIN': (account, under) => byHand((db) => under(() => debit(db, account, (send) => send(db)))),
}

async function report(account: number, form: string, debiting: Promise<unknown>): Promise<Outcome['result']> {
  const result = await debiting.then(
    () => 'confirmed' as const,
    (error: unknown) =>
      isHoldfastError(error, 'STALE_FENCE') ? ('refused' as const) : Promise.reject(error),
  )
  console.log(JSON.stringify({ account, form, result } satisfies Outcome))
  return result
}

async function serve(account: number): Promise<void> {
  while (!isStopping) {
    const [[lockForm, lock], [writeForm, write]] = [pick(LOCKS), pick(WRITES)]
    await report(
      account,
      `${lockForm}, ${writeForm}`,
      write(account, (work) => lock(`account:${account}`, work)),
    )
  }
}

let leading: Promise<unknown> | undefined
async function lead(): Promise<void> {
  const account = setup.accounts
  const debitOnce = () =>
    report(
      account,
      'a leader',
      debit(pool, account, (send) => send(pool)),
    )
  while (!isStopping && (await debitOnce()) === 'confirmed');
}
const leader = defineLeader(
  hf,
  'teller',
  async (term) => {
    leading = lead()
    await leading
    term.resign()
  },
  { locks, ...options },
)

await hf.worker([leader]).start()
const lanes = Array.from({ length: setup.accounts - 1 }, (_, i) => serve(i + 1))
await once(process.stdin, 'data')
isStopping = true
await Promise.all([...lanes, leading])
process.stdout.write('', () => process.exit(0))
