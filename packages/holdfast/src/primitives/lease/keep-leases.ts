import * as v from 'valibot'
import { asApplicationWork } from '../../core/diagnostics/channels.ts'
import type { Logger } from '../../core/diagnostics/log.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import {
  abortSignal,
  durationMs,
  type EntriesOf,
  flag,
  functionOf,
  log,
  resolveOptions,
  storedName,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import { isStore } from '../../store/arguments.ts'
import type { Store } from '../../store/store.ts'
import { type Background, background } from '../worker/background.ts'
import { leaseTtlMs } from './acquire.ts'
import type { HeldLease } from './held-lease.ts'
import { KeptLeases, type LeaseCallbacks } from './keeper-loop.ts'
import { OWNER_LABEL_MAX, uniqueOwner } from './owner.ts'

export interface KeepLeasesOptions extends LeaseCallbacks {
  readonly scope: string
  /** The leases to hold: `['0', '1', … '15']` for partitions, one name for a leader. At most 4,096. */
  readonly names: readonly string[]
  /** The keeper's label in `holdfast status`. It does not have to be unique. Default: host and process id. */
  readonly owner?: string | undefined
  /**
   * How long a lease lasts without a renewal. If a holder is killed, its leases are taken over within `ttlMs`
   * plus `pollIntervalMs`. Default 10,000.
   */
  readonly ttlMs?: number | undefined
  /**
   * The interval between renewals. It must be at most half of `ttlMs`, so that a failed renewal can be
   * retried in time. Default: a third of `ttlMs`.
   */
  readonly renewIntervalMs?: number | undefined
  /** How often the keeper polls the lease table. Default 1,000, or `renewIntervalMs` if that is less. */
  readonly pollIntervalMs?: number | undefined
  /**
   * If true (default), all keepers with the same scope divide the leases evenly. If false, this keeper
   * acquires every free lease.
   */
  readonly share?: boolean | undefined
  /** The time limit of `onDrain`. With 0, `onDrain` is not called. Default 5,000. */
  readonly drainTimeoutMs?: number | undefined
  readonly autostart?: boolean | undefined
  readonly log?: Logger | undefined
  /** Aborting this signal calls `stop()`. */
  readonly signal?: AbortSignal | undefined
}

export interface LeaseKeeper extends Background {
  readonly owner: string
  /** The leases that are held now, in no particular order. */
  readonly held: readonly HeldLease[]
}

const leaseNames = valueThat<readonly string[]>(
  'an array of 1 to 4096 different names',
  (names) =>
    Array.isArray(names) &&
    names.length >= 1 &&
    names.length <= 4_096 &&
    names.every((name) => v.is(storedName(), name)) &&
    new Set(names).size === names.length,
)

const Options = v.object({
  scope: storedName(),
  names: leaseNames,
  owner: v.optional(storedName(OWNER_LABEL_MAX)),
  ttlMs: v.optional(leaseTtlMs, 10_000),
  renewIntervalMs: v.optional(durationMs()),
  pollIntervalMs: v.optional(durationMs()),
  share: v.optional(flag, true),
  onGained: functionOf<KeepLeasesOptions['onGained']>(),
  onDrain: v.optional(functionOf<NonNullable<KeepLeasesOptions['onDrain']>>()),
  onLost: v.optional(functionOf<NonNullable<KeepLeasesOptions['onLost']>>()),
  drainTimeoutMs: v.optional(durationMs({ min: 0 }), 5_000),
  autostart: v.optional(flag, true),
  log,
  signal: v.optional(abortSignal),
} satisfies EntriesOf<KeepLeasesOptions>)

/**
 * Acquires this process's share of the named leases, and renews them until `stop` is called.
 *
 * Two keepers never hold the same lease, according to the store's clock. The `signal` of a lease fires a
 * tenth of `ttlMs` before the lease can expire in the store.
 *
 * When a keeper stops, the other keepers take over its leases within `pollIntervalMs`. When a new keeper
 * joins, it must also wait for `onDrain` of the current holders. When a keeper is killed, the takeover takes
 * up to `ttlMs` longer.
 * @throws CONFIG_INVALID
 */
export function keepLeases(store: Store, options: KeepLeasesOptions): LeaseKeeper {
  checkArguments('keepLeases', isStore(store))
  const { owner: label, signal, autostart, log, ...given } = resolveOptions('keepLeases', Options, options)
  const { ttlMs, renewIntervalMs = Math.floor(ttlMs / 3) } = given
  if (renewIntervalMs * 2 > ttlMs)
    checkArguments(
      'keepLeases',
      `renewIntervalMs (${renewIntervalMs}) must be at most half of ttlMs (${ttlMs})`,
    )
  const owner = uniqueOwner(label)
  const { onGained, onDrain, onLost } = given
  const callbacks = {
    onGained: (held: HeldLease) => asApplicationWork(() => onGained(held)),
    onDrain: onDrain && ((held: HeldLease) => asApplicationWork(() => onDrain(held))),
    onLost: onLost && ((held: HeldLease) => asApplicationWork(() => onLost(held))),
  }
  let kept: KeptLeases | undefined
  const part = background(
    {
      name: 'lease keeper',
      fields: { scope: given.scope },
      clock: store.clock,
      log,
      drainTimeoutMs: given.drainTimeoutMs,
      autostart,
      signal,
    },
    (life) => {
      kept = new KeptLeases(life, store, { ...given, ...callbacks, owner, renewIntervalMs })
      return kept.run()
    },
  )
  return Object.defineProperties(part, {
    owner: { value: owner, enumerable: true },
    held: { get: () => kept?.held ?? [], enumerable: true },
  }) as LeaseKeeper
}
