import {
  type CampaignOptions,
  type Candidate,
  type Election,
  type ElectionOptions,
  election,
  type Term,
} from '../concurrency/lock/election.ts'
import type { LockEngine } from '../concurrency/lock/engine.ts'
import { LocalQueues } from '../concurrency/lock/local-queue.ts'
import { createLocks as createLocksOn, type Locks, type LocksOptions } from '../concurrency/lock/locks.ts'
import { type StoreLocksOptions, storeLocks } from '../concurrency/lock/store/store-engine.ts'
import { checkArguments, isFunction, isObject, isOptions } from '../core/validation/arguments.ts'
import { type FencedLock, type FenceOptions, fence as fenceIn } from '../primitives/fence/fence.ts'
import type { Holdfast } from './holdfast.ts'
import { inTransactionOf } from './in-transaction.ts'
import { type AnyHoldfast, internalsOf, WORK, type WorkDefinition } from './internals.ts'

export interface CreateLocksOptions extends LocksOptions, Pick<StoreLocksOptions, 'listen'> {
  /**
   * The result of `redisLocks`, `etcdLocks` or `zookeeperLocks`. Default: locks are rows in your database.
   */
  readonly engine?: LockEngine | undefined
}

/**
 * Returns distributed locks, read-write locks and semaphores. A held lock is renewed in the background, and
 * expires if its process dies. Does no I/O.
 *
 * A paused process can outlive its lock. Pass the lock to `fence` in each transaction that the lock protects.
 *
 * @throws CONFIG_INVALID if an option is invalid, or your database library needs the option `pool`
 * @see Kleppmann, "How to do distributed locking" (2016)
 * @example
 * ```ts
 * const locks = createLocks(hf)
 * await locks.withLock('invoice:42', (lock) => closeInvoice(42, lock))
 * ```
 */
export function createLocks(hf: AnyHoldfast, options: CreateLocksOptions = {}): Locks {
  const internals = internalsOf('createLocks', hf)
  checkArguments('createLocks', isObject('options', options))
  const { engine, listen, log = internals.log, ...rest } = options
  if (engine !== undefined) {
    checkArguments(
      'createLocks',
      listen === undefined || 'listen is for locks in the database, not for an engine',
    )
    return createLocksOn(engine, { ...rest, log }, queuesOf(engine))
  }
  internals.requireBackground('createLocks')
  const inStore = storeLocks(internals.store, { log, ...(listen && { listen }) })
  return createLocksOn(inStore, { ...rest, log }, queuesOf(internals.store))
}

const localQueues = new WeakMap<object, LocalQueues>()

/** All results of `createLocks` for one store or engine share their queues. */
function queuesOf(place: object): LocalQueues {
  const queues = localQueues.get(place) ?? new LocalQueues()
  if (Object(place) === place) localQueues.set(place, queues) // an invalid engine is reported later
  return queues
}

export interface LeaderOptions
  extends Omit<ElectionOptions, 'log'>,
    Pick<CampaignOptions, 'campaignDelayMs'> {
  /** The locks on which the election runs, and whose log it uses. Default: `createLocks(hf)`. */
  readonly locks?: Locks | undefined
}

/** Work that one process runs at a time. Any process can ask who the leader is. */
export interface LeaderDefinition extends WorkDefinition, Pick<Election, 'leader' | 'observe'> {
  /**
   * If this process leads, ends its term. Returns the next leader, or undefined if none is elected within
   * `timeoutMs` (default 10,000).
   * @throws CONFIG_INVALID if no worker of this process has run the definition
   */
  handOver(options?: { readonly timeoutMs?: number }): ReturnType<Election['handOver']>
}

/**
 * Declares work that only one of your workers runs at a time. Each worker with this definition in its list
 * campaigns, and the leader calls `work`. The term ends when `work` returns or throws.
 *
 * Stop when `term.signal` fires. A paused leader can outlive its term, so pass `term` to `fence`.
 *
 * @throws CONFIG_INVALID
 * @example
 * ```ts
 * const importer = defineLeader(hf, 'importer', async (term) => {
 *   while (!term.signal.aborted) await importNextFile(term)
 * })
 * await hf.worker([importer]).start()
 * ```
 */
export function defineLeader(
  hf: AnyHoldfast,
  name: string,
  work: (term: Term) => Promise<void>,
  options: LeaderOptions = {},
): LeaderDefinition {
  const owner = internalsOf('defineLeader', hf)
  checkArguments('defineLeader', isFunction('the work', work), isOptions('options', options, 'log'))
  const { locks = createLocks(hf), campaignDelayMs, ...rest } = options
  const { run, leader, observe, handOver } = election(locks, name, rest)
  let candidate: Candidate | undefined
  function create(): Candidate {
    candidate = run(work, { campaignDelayMs, autostart: false })
    return candidate
  }
  return {
    [WORK]: { owner, part: { name: `leader ${name}`, create } },
    leader,
    observe,
    async handOver(given) {
      checkArguments('handOver', candidate !== undefined || 'no worker of this process runs this leader')
      return handOver(candidate as Candidate, given)
    },
  }
}

/**
 * Checks and records a fencing token. Call it in the transaction that writes to the resource, before the
 * write. If you pass a lock, its name is the resource.
 *
 * After a transaction has committed with a token, the resource refuses all lower tokens. The fence row stays
 * locked until COMMIT, so other holders wait. A stale holder can still write until the next holder calls
 * `fence`.
 *
 * @throws STALE_FENCE if a newer holder has written. Do not catch it inside the transaction.
 * @see Kleppmann, "How to do distributed locking" (2016)
 * @example
 * ```ts
 * await hf.transaction(async (tx) => {
 *   await fence(hf, tx, lock)
 *   await closeInvoice(tx, 42)
 * })
 * ```
 */
export function fence<Tx>(
  hf: Holdfast<Tx>,
  tx: NoInfer<Tx>,
  lock: FenceOptions | FencedLock | readonly FencedLock[],
): Promise<void> {
  return inTransactionOf('fence', hf, tx, (open) => fenceIn(open, lock))
}
