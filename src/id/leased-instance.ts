import * as v from 'valibot'
import type { Log } from '../core/diagnostics/log.ts'
import { HoldfastError } from '../core/errors/errors.ts'
import { count, storedName } from '../core/validation/option-schemas.ts'
import { acquireLease, leaseTtlMs } from '../primitives/lease/acquire.ts'
import type { HeldLease } from '../primitives/lease/held-lease.ts'
import { KeptLeases } from '../primitives/lease/keeper-loop.ts'
import { listLeases } from '../primitives/lease/list.ts'
import { uniqueOwner } from '../primitives/lease/owner.ts'
import { background } from '../primitives/worker/background.ts'
import type { Store } from '../store/store.ts'
import { INSTANCE_MAX } from './layout.ts'

/** An instance number that this process holds under a lease. */
export interface HeldInstance {
  readonly instance: number
  /** Aborts when the lease ends, before another process can acquire the instance number. */
  readonly signal: AbortSignal
  /** Returns whether the lease is still valid. The result is correct even if timers fire late. */
  isHeld(): boolean
  release(): Promise<void>
}

/** Supplies a generator with its instance number. */
export interface InstanceSource {
  acquire(): Promise<HeldInstance>
}

/** The leases of instance numbers have scopes that start with this text. */
export const ID_SCOPE_PREFIX = 'id/'

export const LeasedInstanceOptions = v.object({
  /** Generators with the same scope get different instance numbers. Default `ids`. */
  scope: v.optional(storedName(150), 'ids'),
  /** The numbers range from 0 to `count - 1`. Default 1,024. */
  count: v.optional(count(1, INSTANCE_MAX + 1), 1024),
  /** How long a crashed process keeps its number. Default 30,000. */
  ttlMs: v.optional(leaseTtlMs, 30_000),
})

/**
 * Leases an instance number in the store and renews it. If the lease is lost, the generator stops. Requires a
 * shared counter, because the next holder continues the sequence.
 */
export function leasedInstance(
  store: Store,
  { scope, count, ttlMs }: v.InferOutput<typeof LeasedInstanceOptions>,
  log: Log,
): InstanceSource {
  const leaseScope = ID_SCOPE_PREFIX + scope
  return {
    async acquire() {
      const owner = uniqueOwner()
      const instance = await findFree(store, { scope: leaseScope, owner, count, ttlMs })
      return hold(store, { scope: leaseScope, owner, instance, ttlMs, log })
    },
  }
}

/** Acquires a free number. The search starts at a random number, so that generators rarely compete. */
async function findFree(
  store: Store,
  { scope, owner, count, ttlMs }: { scope: string; owner: string; count: number; ttlMs: number },
): Promise<number> {
  const leases = await listLeases(store, { scope, urgent: true })
  const taken = new Set(leases.filter((l) => l.running).map((l) => l.name))
  const start = Math.floor(store.clock.random() * count)
  for (let i = 0; i < count; i++) {
    const instance = (start + i) % count
    if (taken.has(String(instance))) continue
    const lease = await acquireLease(store, { scope, name: String(instance), owner, ttlMs })
    if (lease !== undefined) return instance
  }
  throw new HoldfastError('ID_IN_USE', {
    reason: `all ${count} instance numbers of ${scope} are in use; increase the count option, or wait until a generator stops`,
  })
}

/** Renews the acquired lease in the background until it is released. */
async function hold(
  store: Store,
  given: { scope: string; owner: string; instance: number; ttlMs: number; log: Log },
): Promise<HeldInstance> {
  const { scope, owner, instance, ttlMs, log } = given
  let gained!: (held: HeldLease) => void
  const first = new Promise<HeldLease>((resolve) => {
    gained = resolve
  })
  const keeper = background(
    {
      name: 'lease renewal for an instance number',
      fields: { scope, instance },
      clock: store.clock,
      log,
      drainTimeoutMs: 0,
    },
    (life) => {
      const names = [String(instance)]
      const options = { scope, owner, names, share: false, ttlMs, drainTimeoutMs: 0, onGained: gained }
      return new KeptLeases(life, store, options).run()
    },
  )
  const late = new AbortController()
  try {
    const held = await Promise.race([
      first,
      keeper.done.then(() => undefined),
      store.clock.sleep(ttlMs, late.signal).then(() => undefined),
    ])
    if (held === undefined)
      throw new HoldfastError('ID_IN_USE', {
        reason: `could not confirm the lease on instance ${instance} of ${scope} within ${ttlMs} ms`,
      })
    return { instance, signal: held.signal, isHeld: () => held.isHeld(), release: () => keeper.stop() }
  } catch (error) {
    await keeper.stop()
    throw error
  } finally {
    late.abort()
  }
}
