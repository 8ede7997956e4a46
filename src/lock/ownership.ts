import * as v from 'valibot'
import { checkArguments } from '../core/arguments.ts'
import type { Logger } from '../core/log.ts'
import {
  abortSignal,
  count,
  durationMs,
  type EntriesOf,
  flag,
  functionOf,
  log,
  resolveOptions,
  storedName,
} from '../core/option-schemas.ts'
import type { FencedLock } from '../fence/fence.ts'
import { leaseTtlMs } from '../lease/acquire.ts'
import { type HeldLease, keepLeases, type LeaseKeeper } from '../lease/index.ts'
import { leaseNames } from '../lease/keep-leases.ts'
import { isStore } from '../store/arguments.ts'
import type { Store } from '../store/store.ts'

export interface OwnershipOptions {
  /** Processes with the same name divide the keys among themselves. */
  readonly name: string
  /**
   * The keys to distribute, at most 4,096. Every process must pass the same keys. Alternatively, set
   * `partitions` to use the keys 0, 1, 2, …
   */
  readonly keys?: readonly string[]
  readonly partitions?: number
  /** Called when this process acquires a key. Start the work here, but do not wait for it to finish. */
  readonly onGained: (owned: Owned) => void
  /** Called before a key moves to another process. Accept no new work, and resolve when all work is done. */
  readonly onDrain?: (owned: Owned) => void | Promise<void>
  readonly onLost?: (owned: Owned) => void
  /**
   * If an owner is killed, its keys are taken over within this time plus one poll interval. Default 10,000.
   */
  readonly ttlMs?: number
  /** The time limit of `onDrain`. Default 5,000. */
  readonly drainMs?: number
  readonly autostart?: boolean
  readonly log?: Logger
  readonly signal?: AbortSignal
}

/** A key that this process owns. Call `fence(tx, owned)` to protect a write against former owners. */
export interface Owned extends FencedLock {
  readonly key: string
  /** The epoch of the lease. Each takeover raises it. */
  readonly token: bigint
  /** Fires when the key is released or lost, and always before its lease can expire in the store. */
  readonly signal: AbortSignal
  isHeld(): boolean
}

export interface Ownership extends Omit<LeaseKeeper, 'held'> {
  /** The keys that this process owns now. */
  readonly owned: readonly Owned[]
}

/**
 * Spreads keys or partitions fairly over the live processes, and rebalances when one joins or leaves.
 *
 * Each key is a lease, so the store needs `leaseTables`. A key has at most one owner according to the store's
 * clock, and each new owner has a higher epoch. After the new owner has written through `fence(tx, owned)`,
 * the fence refuses the former owner.
 */
export function ownership(store: Store, options: OwnershipOptions): Ownership {
  checkArguments('ownership', isStore(store))
  const { name, keys, partitions, onGained, onDrain, onLost, ...rest } = resolveOptions(
    'ownership',
    Options,
    options,
  )
  const owned = new WeakMap<HeldLease, Owned>()
  const toOwned = (held: HeldLease): Owned => {
    const known = owned.get(held)
    if (known !== undefined) return known
    const made: Owned = {
      mode: 'exclusive',
      key: held.name,
      name: `${name}/${held.name}`,
      token: held.epoch,
      holder: held.owner,
      signal: held.signal,
      isHeld: () => held.isHeld(),
    }
    owned.set(held, made)
    return made
  }
  const keeper = keepLeases(store, {
    ...rest,
    log: options.log,
    scope: `ownership/${name}`,
    names: keys ?? Array.from({ length: partitions ?? 0 }, (_, i) => `${i}`),
    onGained: (held) => onGained(toOwned(held)),
    ...(onDrain && { onDrain: (held: HeldLease) => onDrain(toOwned(held)) }),
    ...(onLost && { onLost: (held: HeldLease) => onLost(toOwned(held)) }),
  })
  return {
    ready: keeper.ready,
    done: keeper.done,
    owner: keeper.owner,
    start: () => keeper.start(),
    health: () => keeper.health(),
    get owned() {
      return keeper.held.map(toOwned)
    },
    stop: (given) => keeper.stop(given),
    [Symbol.asyncDispose]: () => keeper.stop(),
  }
}

const callback = functionOf<(owned: Owned) => void | Promise<void>>()

const Options = v.pipe(
  v.object({
    name: storedName(150),
    keys: v.optional(leaseNames),
    partitions: v.optional(count(1, 4_096)),
    onGained: callback,
    onDrain: v.optional(callback),
    onLost: v.optional(callback),
    ttlMs: v.optional(leaseTtlMs),
    drainMs: v.optional(durationMs({ min: 0 })),
    autostart: v.optional(flag),
    log,
    signal: v.optional(abortSignal),
  } satisfies EntriesOf<OwnershipOptions>),
  v.check(
    ({ keys, partitions }) => (keys === undefined) !== (partitions === undefined),
    'pass either keys or partitions',
  ),
)
