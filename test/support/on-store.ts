/** Lets tests that hold a store call the public functions of locks, ids, replicas and two-phase commit. */

import type { Holdfast } from '../../src/api/holdfast.ts'
import { INTERNALS, WORK, type WorkDefinition } from '../../src/api/internals.ts'
import { defineLeader, fence as fenceOf, type LeaderOptions } from '../../src/api/locks.ts'
import type { RecordReplica } from '../../src/api/replica.ts'
import * as rows from '../../src/api/rows.ts'
import { createTwoPhase } from '../../src/api/two-phase.ts'
import type { Candidate, Term } from '../../src/concurrency/lock/election.ts'
import type { LockEngine } from '../../src/concurrency/lock/engine.ts'
import { EngineLocks } from '../../src/concurrency/lock/engine-locks.ts'
import type { Locks } from '../../src/concurrency/lock/locks.ts'
import { storeLocks } from '../../src/concurrency/lock/store/store-engine.ts'
import { consoleLog, type Logger, toLog } from '../../src/core/diagnostics/log.ts'
import type { Broker } from '../../src/messaging/broker/broker.ts'
import type { Background } from '../../src/primitives/worker/background.ts'
import type { ReplicationOptions } from '../../src/replication/replica/replication-options.ts'
import type { RunningReplica } from '../../src/replication/replica/running.ts'
import type { Store, Transaction } from '../../src/store/store.ts'
import { backgroundRecovery } from '../../src/two-phase/background-recovery.ts'
import type { CoordinatorOptions, RecoveryOptions } from '../../src/two-phase/options.ts'
import type { TwoPhase } from '../../src/two-phase/two-phase.ts'
import { instanceOf } from './store-at.ts'

/**
 * Returns the `hf` to which the store belongs. For a bare store or another `log`, returns a substitute that
 * functions such as `createReplica` accept, but that does not have the methods of `hf`.
 */
export function hfOn(store: Store | undefined, log?: Logger): Holdfast<Transaction> {
  const hf = store && instanceOf(store)
  if (hf !== undefined && log === undefined) return hf as never
  return {
    [INTERNALS]: {
      store,
      log: toLog(log ?? consoleLog),
      workers: new Set(),
      closers: new Set(),
      requireBackground() {},
    },
  } as never
}

/** The arguments that follow `hf` and `tx`. */
type Rest<F> = F extends (hf: never, tx: never, ...rest: infer R) => unknown ? R : never

export const fence = (tx: Transaction, ...rest: Rest<typeof fenceOf>) => fenceOf(hfOn(tx.store), tx, ...rest)

export const readVersioned = (tx: Transaction, ...rest: WithoutTx<typeof rows.readVersioned<undefined>>) =>
  rows.readVersioned(hfOn(tx.store), tx, ...rest)

/** The arguments of a function's last overload that follow `hf`. */
type WithoutTx<F> = F extends (hf: never, ...rest: infer R) => unknown ? R : never

export const updateVersioned = (tx: Transaction, ...rest: WithoutTx<typeof rows.updateVersioned>) =>
  rows.updateVersioned(hfOn(tx.store), tx, ...rest)

/** Starts the background part of a definition without a worker. */
export function startPart<Part extends Background>(definition: WorkDefinition): Part {
  const part = definition[WORK].part?.create() as Part
  part.start()
  return part
}

/** Returns locks that behave like those of another process: they share no local queue with other locks. */
export function locksOn(
  on: LockEngine | Store,
  { owner, log = consoleLog }: { owner?: string; log?: Logger } = {},
): Locks {
  return new EngineLocks('enqueue' in on ? on : storeLocks(on), toLog(log), owner)
}

export function campaign(
  locks: Locks,
  name: string,
  work: (term: Term) => Promise<void>,
  options: LeaderOptions = {},
): Candidate {
  return startPart(defineLeader(hfOn(undefined), name, work, { ...options, locks }))
}

/** Starts a replication. Its `stop` leaves the broker open, so that several replicas can share one. */
export function startReplication(
  replica: Pick<RecordReplica<Transaction, never>, 'replication'>,
  { broker, ...options }: Omit<ReplicationOptions, 'broker'> & { readonly broker?: Broker },
): RunningReplica {
  const keptOpen = (shared: Broker) =>
    new Proxy(shared, {
      get(_, name) {
        const value = name === 'close' ? async () => {} : Reflect.get(shared, name)
        return typeof value === 'function' ? value.bind(shared) : value
      },
    })
  return startPart(replica.replication({ ...options, broker: broker && (() => keptOpen(broker)) }))
}

export interface TwoPhaseSetup extends CoordinatorOptions {
  readonly participants: Readonly<Record<string, Store>>
  readonly log?: Logger
}

/** Returns the engine of a coordinator whose decisions are in `store`. */
export function twoPhaseOn(store: Store, { participants, log, ...options }: TwoPhaseSetup): TwoPhase {
  const named = Object.entries(participants).map(([name, one]) => [name, hfOn(one)] as const)
  return createTwoPhase(hfOn(store, log), Object.fromEntries(named), options)[INTERNALS].engine
}

export function startRecovery(
  twoPhase: TwoPhase,
  options: RecoveryOptions & { intervalMs: number },
): Background {
  const part = backgroundRecovery(twoPhase, options)
  part.start()
  return part
}
