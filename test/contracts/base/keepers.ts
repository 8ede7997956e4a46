/** Runs the lease primitives on their own. In the package, only consumers, sagas and relays run them. */
import { LONG_WAIT_MS } from '#support/time/limits'
import { type Logger, toLog } from '../../../src/core/diagnostics/log.ts'
import type { HeldLease } from '../../../src/primitives/lease/held-lease.ts'
import { KeptLeases, type KeptLeasesOptions } from '../../../src/primitives/lease/keeper-loop.ts'
import { type Lease, toLease } from '../../../src/primitives/lease/lease.ts'
import { ownerInProcess, uniqueOwner } from '../../../src/primitives/lease/owner.ts'
import { pollLeases } from '../../../src/primitives/lease/renew.ts'
import { type Background, BackgroundPart } from '../../../src/primitives/worker/background.ts'
import type { Store } from '../../../src/store/store.ts'

export interface KeepLeasesOptions extends Partial<KeptLeasesOptions> {
  readonly scope: string
  readonly names: readonly string[]
  readonly autostart?: boolean | undefined
  readonly log?: Logger | undefined
}

export interface LeaseKeeper extends Background {
  readonly owner: string
  readonly held: readonly HeldLease[]
}

/** Runs one keeper until it is stopped. */
export function keepLeases(
  store: Store,
  { log, autostart = true, ...given }: KeepLeasesOptions,
): LeaseKeeper {
  const options = {
    ttlMs: 10_000,
    drainTimeoutMs: 5_000,
    onGained() {},
    ...given,
    owner: uniqueOwner(given.owner),
  }
  const { drainTimeoutMs, owner } = options
  let kept: KeptLeases | undefined
  const part = new BackgroundPart(
    { name: 'lease keeper', clock: store.clock, log: toLog(log), drainTimeoutMs },
    (life) => {
      kept = new KeptLeases(life, store, options)
      return kept.run()
    },
  )
  if (autostart) part.start()
  return Object.defineProperties<Background>(part, {
    owner: { value: owner },
    held: { get: () => kept?.held ?? [] },
  }) as LeaseKeeper
}

/** Polls once, and returns the leases that were renewed. `owner` is the label passed to `acquireLease`. */
export async function renewLeases(
  store: Store,
  { scope, owner, ttlMs }: { scope: string; owner: string; ttlMs: number },
): Promise<Lease[]> {
  const sentAtMs = store.clock.monotonic()
  const renewals = [{ scope, owner: ownerInProcess(owner), ttlMs }]
  const rows = await pollLeases(store, { scopes: [scope], renewals, timeoutMs: LONG_WAIT_MS })
  return rows
    .filter((row) => Number(row.is_renewed) === 1)
    .map((row) => toLease(row, { ttlMs, sentAtMs, readAtMs: sentAtMs }))
    .sort((a, b) => a.name.localeCompare(b.name))
}
