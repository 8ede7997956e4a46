/** A process that deposits into an account while it holds a lock, or while it leads. main.ts starts two of them. */
import { readFileSync } from 'node:fs'
import { holdfast, isHoldfastError, outside, sql } from 'holdfast'
import { createLocks, defineLeader, type FencedLock, type Term } from 'holdfast/lock'
import { openEngine } from './engine.ts'

export interface Part {
  readonly name: string
  readonly amount: number
  readonly role: 'lock' | 'leader'
  readonly isFenced: boolean
  readonly isPaused: boolean
  /** The address of the account's database. */
  readonly store: string
  /** The address of Redis, etcd or ZooKeeper. Without it, the locks are in the database. */
  readonly locksUrl: string | undefined
}

const { name, amount, role, isFenced, isPaused, store, locksUrl }: Part = JSON.parse(process.argv[2] ?? '')
const say = (text: string) => console.log(`  ${name} ${text}`)

// The warning about the lost lock would repeat what this example prints.
const hf = holdfast(store, { log: { warn() {}, error: console.error } })
const { engine, ttlMs } = await openEngine(locksUrl)
const locks = createLocks(hf, { engine, owner: name })

if (role === 'leader') {
  await new Promise((resolve, reject) => {
    const lead = (term: Term) => deposit(term).then(resolve, reject).then(term.resign)
    hf.worker([defineLeader(hf, 'example-teller', lead, { locks, ttlMs })])
      .start()
      .catch(reject)
  })
} else if (isFenced) {
  await locks.withLock('example-account', deposit, { ttlMs })
} else {
  // This is the mistake: `outside` leaves the lock's fence, so the write is as unprotected as with a bare lease.
  await locks.withLock('example-account', (lock) => outside(() => deposit(lock)), { ttlMs })
}
await hf.close()
await locks.close()
process.exit() // also closes the client of the engine

/** Reads the balance, and writes a new one. Under `withLock` and in a leader's term, both transactions are fenced. */
async function deposit(lock: FencedLock): Promise<void> {
  say(`${role === 'lock' ? 'acquires the lock' : 'is elected'}, with the token ${lock.token}`)
  const balance = await hf.transaction(async (tx) => {
    const [account] = await tx.query('select balance from account')
    return Number(account?.balance)
  })
  say(`reads the balance ${balance}`)

  // Asking `isHeld()` would not help: the pause can come right after the answer.
  if (isPaused) await pause()

  try {
    await hf.transaction((tx) => tx.execute(sql`update account set balance = ${balance + amount}`))
    say(`adds ${amount}, and writes ${balance + amount}`)
  } catch (error) {
    if (!isHoldfastError(error, 'STALE_FENCE')) throw error
    say(`tries to write ${balance + amount}, and is rejected: ${error.code}`)
  }
}

/** Blocks the whole process until main.ts closes its input. As in a suspended virtual machine, nothing renews the lease. */
async function pause(): Promise<void> {
  say('is paused, and the lease expires')
  await new Promise((resolve) => process.send?.('paused', resolve))
  readFileSync(0)
  say('continues, unaware of the pause')
}
