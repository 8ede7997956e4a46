/** Nine ways to add 1 to a balance. They differ only in how they isolate concurrent requests. */
import { sql } from 'holdfast'
import { lockRows, mergeVersioned } from 'holdfast/lock'
import * as v from 'valibot'
import { type Bank, type RawAccount, TABLE } from './bank.ts'

const Account = v.object({ balance: v.number() })

export interface Client {
  readonly bank: Bank
  readonly raw: RawAccount
  /** Runs `work` under a mutex that is local to this process. */
  readonly mutex: <T>(work: () => Promise<T>) => Promise<T>
}

export interface Way {
  readonly name: string
  readonly title: string
  /** Returns true if no confirmed deposit should be lost with this store and this number of processes. */
  keeps(kind: Bank['kind'], processes: number): boolean
  /** Makes one deposit. It counts as confirmed if the promise resolves, and as refused if it rejects. */
  deposit(client: Client): Promise<void>
}

const always = (): boolean => true
const never = (): boolean => false
const account = sql.ident(TABLE)
/** These limits are far higher than sixteen clients need, so every transaction eventually succeeds. */
const RETRY_LIMITS = { retry: { maxAttempts: 1000 }, timeoutMs: 60_000 }

/** Yields to the event loop, as a real service would when it checks a limit or calls another service. */
async function newBalance(balance: number): Promise<number> {
  await new Promise((resolve) => setImmediate(resolve))
  return balance + 1
}

export const ways: readonly Way[] = [
  {
    name: 'naive',
    title: 'read, add, write',
    keeps: never,
    async deposit({ raw }) {
      await raw.write(await newBalance(await raw.read()))
    },
  },
  {
    name: 'begin-commit',
    title: 'the same between BEGIN and COMMIT',
    // SQLite rejects a write from a stale snapshot. PostgreSQL allows it at its default isolation level.
    keeps: (kind) => kind === 'sqlite',
    async deposit({ raw }) {
      await raw.begin()
      try {
        await raw.write(await newBalance(await raw.read()))
        await raw.commit()
      } catch (error) {
        await raw.rollback()
        throw error
      }
    },
  },
  {
    name: 'mutex',
    title: 'in-process mutex',
    keeps: (_, processes) => processes === 1,
    async deposit({ raw, mutex }) {
      await mutex(async () => raw.write(await newBalance(await raw.read())))
    },
  },
  {
    name: 'row-lock',
    title: 'row lock',
    keeps: always,
    async deposit({ bank }) {
      await bank.hf.transaction(async (tx) => {
        const [row] = await lockRows(bank.hf, tx, TABLE, { id: 1 }, { schema: Account })
        if (row === undefined) throw new Error('the account does not exist')
        const balance = await newBalance(row.balance)
        await tx.execute(sql`update ${account} set balance = ${balance} where id = 1`)
      }, RETRY_LIMITS)
    },
  },
  {
    name: 'version',
    title: 'version column, with retry',
    keeps: always,
    async deposit({ bank }) {
      await mergeVersioned(
        bank.hf,
        TABLE,
        { id: 1 },
        async (row) => ({ balance: await newBalance(row.balance) }),
        { schema: Account, retry: { maxAttempts: 1000 } },
      )
    },
  },
  {
    name: 'serializable',
    title: 'serializable, with retry',
    keeps: always,
    async deposit({ bank }) {
      await bank.hf.transaction(
        async (tx) => {
          const [row] = await tx.query(sql`select balance from ${account} where id = 1`)
          const balance = await newBalance(row?.balance as number)
          await tx.execute(sql`update ${account} set balance = ${balance} where id = 1`)
        },
        { ...RETRY_LIMITS, isolation: 'serializable' },
      )
    },
  },
  {
    name: 'atomic',
    title: 'one UPDATE',
    keeps: always,
    async deposit({ bank }) {
      await bank.hf.transaction(
        (tx) => tx.execute(sql`update ${account} set balance = balance + 1 where id = 1`),
        RETRY_LIMITS,
      )
    },
  },
  {
    name: 'for-update-raw',
    title: 'FOR UPDATE without BEGIN, SQL',
    // PostgreSQL releases the lock when the statement ends. SQLite rejects FOR UPDATE as a syntax error.
    keeps: (kind) => kind === 'sqlite',
    async deposit({ raw }) {
      await raw.write(await newBalance(await raw.readForUpdate()))
    },
  },
  {
    name: 'for-update-holdfast',
    title: 'FOR UPDATE without BEGIN, Holdfast',
    keeps: always,
    async deposit({ bank, raw }) {
      await lockRows(bank.hf, bank.hf as never, TABLE, { id: 1 }) // throws, because no transaction is open
      await raw.write(await newBalance(await raw.read()))
    },
  },
]
