/** The private state behind `holdfast(db)` and its definitions. Applications see only opaque symbols. */

import type { Log } from '../core/diagnostics/log.ts'
import { checkArguments, show } from '../core/validation/arguments.ts'
import { INTERNALS, SHARDS, WORK } from '../core/validation/private-keys.ts'
import type { Broker } from '../messaging/broker/broker.ts'
import type { ConsumerDefinition } from '../messaging/inbox/consumer-options.ts'
import type { ConsumerCode } from '../messaging/inbox/renamed-consumers.ts'
import type { Outbox } from '../messaging/outbox/outbox.ts'
import type { Background } from '../primitives/worker/background.ts'
import type { StopLimits } from '../primitives/worker/drain.ts'
import type { NamedStores, Store } from '../store/store.ts'
import type { ResolvedDefinition } from '../work/definition/definition.ts'
import type { DeclaredSchedule } from '../work/schedules/declared-schedules.ts'

export { INTERNALS, WORK }

/** An outbox, and the broker to which it is relayed. */
export interface Transport {
  readonly outbox: Outbox
  /** Connects to the application's broker. Undefined if the database is the queue. */
  readonly openBroker: (() => Broker | PromiseLike<Broker>) | undefined
}

export interface Internals extends Transport {
  readonly store: Store
  readonly log: Log
  /** Set by `createShards`: the store that has the locks and the counter of ids. */
  home?: Internals
  /** True if locks or an id generator use this store because it had no `home`. */
  isOwnHome?: boolean
  /** Set by `createShards`, so that stores can share a broker. */
  wrapBroker?: (broker: Broker) => Promise<Broker>
  /** The brokers that topics can name. Each has an outbox of the same name. */
  readonly brokers: ReadonlyMap<string, Transport>
  /** How long `once` remembers a key. */
  readonly onceRetentionMs: number
  /** One stop function for each running worker and server. See `stopWorkers`. */
  readonly workers: Set<(limits?: StopLimits) => Promise<void>>
  /** The definitions of the workers that were started and not stopped. */
  readonly startedWork: Map<object, readonly DefinedWork[]>
  /**
   * Set by the NestJS module, which runs definitions in its own worker. Throws if `worker` would run one of
   * them too.
   */
  checkStart?: (worker: object, all: readonly DefinedWork[]) => void
  /** The resources that `close` ends after the workers, newest first. */
  readonly closers: Set<() => Promise<void>>
  /**
   * Call this before you start a worker or acquire a lock.
   * @throws CONFIG_INVALID if the adapter needs the option `pool` for background work, and it is missing
   */
  requireBackground(subject: string): void
}

/** Any result of `holdfast(db)`, whatever the type of its transactions. */
export interface AnyHoldfast {
  readonly [INTERNALS]: Internals
}

export interface DefinedConsumer extends ConsumerDefinition {
  /** The name in the application's code. */
  readonly name: string
  /** The name that the consumer had before any rename. Valid only after `resolveGroups`. */
  group: string
  readonly code?: ConsumerCode
  /** The topic's own broker, if it names one. */
  readonly transport?: Transport | undefined
  /** True if the consumer was defined with `from: 'beginning'`. Its `from` is then `earliest`. */
  readonly needsHistory?: boolean
}

/** The work that one definition adds to a worker. */
export interface DefinedWork {
  readonly owner: Internals
  readonly consumer?: DefinedConsumer
  /** A consumer that receives records only through `handle`. */
  readonly unsubscribed?: DefinedConsumer
  readonly definition?: ResolvedDefinition
  readonly schedule?: DeclaredSchedule
  /**
   * Which shards run this work. Only `createShards` reads this field. By default, work runs in the store that
   * created it.
   */
  readonly runsIn?: 'home' | 'every store' | 'store of key'
  /** Other background work. `create` returns it without starting it. */
  readonly part?: {
    readonly name: string
    /** The advice in the error message if a worker lists two definitions with this name. */
    readonly howToRename?: string
    create(): Background
    /** Does the due work once, for `worker.drain`. Returns false if some is left. */
    drain?(signal: AbortSignal): Promise<boolean>
  }
}

/**
 * Background work for the list of `hf.worker`, such as a job, a consumer, a schedule or a leader. Creating a
 * definition registers nothing and starts nothing.
 */
export interface WorkDefinition {
  readonly [WORK]: DefinedWork
}

/** @throws CONFIG_INVALID if `hf` is not a result of `holdfast(db)` */
export function internalsOf(subject: string, hf: AnyHoldfast): Internals {
  const internals = (hf as Partial<AnyHoldfast> | undefined)?.[INTERNALS]
  checkArguments(subject, internals !== undefined || `expected the result of holdfast(db), got ${show(hf)}`)
  return internals as Internals
}

/**
 * Stops all workers together. If they stopped one by one, their waits would add up, and the later ones would continue
 * claiming work.
 */
export async function stopWorkers({ workers }: Internals, limits?: StopLimits): Promise<void> {
  await Promise.all([...workers].map((stop) => stop(limits)))
}

/** Stops the workers, and then closes the store and everything else that they have used. */
export async function closeAll(internals: Internals): Promise<void> {
  await stopWorkers(internals)
  for (const close of [...internals.closers].reverse()) await close()
  await internals.store.close()
}

/** Any result of `createShards`. */
export interface AnyShards {
  readonly [SHARDS]: { stores: NamedStores }
}

/** @throws CONFIG_INVALID if `given` is neither a result of `holdfast(db)` nor of `createShards` */
export function storesOf(subject: string, given: AnyHoldfast | AnyShards): Store | NamedStores {
  const shards = (given as Partial<AnyShards> | undefined)?.[SHARDS]
  return shards?.stores ? () => shards.stores() : internalsOf(subject, given as AnyHoldfast).store
}

/** Returns the store for locks and ids. The stores of `createShards` share one, or each would issue the same ids. */
export function homeOf(internals: Internals): Internals {
  if (internals.home === undefined) internals.isOwnHome = true
  return internals.home ?? internals
}
