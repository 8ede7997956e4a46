import { checkArguments, isFunction, isObject } from '../core/validation/arguments.ts'
import { resolveOptions } from '../core/validation/option-schemas.ts'
import { runApplicationCode } from '../primitives/callback/run-application-code.ts'
import { applicationTx, refuseNesting } from '../store/orm/application-tx.ts'
import type { BegunTransaction, Store } from '../store/store.ts'
import { backgroundRecovery } from '../two-phase/background-recovery.ts'
import type { DecisionFilter, DecisionRow } from '../two-phase/decision-log.ts'
import {
  type CoordinatorOptions,
  CoordinatorSchema,
  checkParticipants,
  DecisionFilterSchema,
  ForgetSchema,
  PreparedSchema,
  type RecoverOptions,
  RecoverSchema,
  type RunOptions,
  RunSchema,
} from '../two-phase/options.ts'
import type { RecoveryReport } from '../two-phase/recover.ts'
import { type PreparedBranches, TwoPhase } from '../two-phase/two-phase.ts'
import type { TxOf } from './holdfast.ts'
import { type AnyHoldfast, INTERNALS, internalsOf, WORK, type WorkDefinition } from './internals.ts'

/** The databases that can take part, by name. Recovery depends on the names, so never change them. */
export type TwoPhaseParticipants = Readonly<Record<string, AnyHoldfast>>

/** One open transaction for each name, each with the type of its own library. */
export type BranchTransactions<P extends TwoPhaseParticipants, Name extends keyof P = keyof P> = {
  readonly [N in Name]: TxOf<P[N]>
}

export interface TwoPhaseCoordinator<P extends TwoPhaseParticipants> {
  readonly [INTERNALS]: {
    readonly engine: TwoPhase
    /**
     * Returns the stores with these names, and a function that names their transactions for the application.
     */
    select(names: readonly string[] | undefined): {
      readonly stores: readonly Store[]
      named(open: readonly BegunTransaction[]): never
    }
  }
  /**
   * Runs `work` in a transaction on each participant, and commits all of them or none. `only` selects some of
   * the participants. If the promise resolves, the decision to commit is durable. A participant that could
   * not commit is logged as a warning, and recovery commits it later.
   *
   * The commits are not simultaneous: a reader can see one database change before another. `work` is retried
   * after a deadlock or a serialization failure, so it must have no other side effects.
   *
   * @throws TWO_PHASE_SETUP before any transaction starts, for example if a server cannot prepare
   * @throws TWO_PHASE_ABORTED if the decision was not stored
   * @throws TWO_PHASE_IN_DOUBT (outcome `unknown`) if the log became unreachable during the decision
   */
  transaction<T, Name extends keyof P & string = keyof P & string>(
    work: (transactions: BranchTransactions<P, Name>) => T | PromiseLike<T>,
    options?: RunOptions & {
      /** The participants of this transaction. Default: all. */
      readonly only?: readonly Name[]
    },
  ): Promise<T>
  /** Finishes the transactions of crashed processes. Add it to the list of at least one worker. */
  readonly recovery: WorkDefinition
  /**
   * Checks the configuration of the log and all participants. The first transaction does this too, but a call
   * at start-up finds mistakes earlier. An unreachable participant is checked when it is first used.
   * @throws TWO_PHASE_SETUP with each problem and its remedy
   */
  check(): Promise<void>
  /** Runs one recovery pass, which commits or rolls back the branches that coordinators left prepared. */
  recover(options?: RecoverOptions): Promise<RecoveryReport>
  /**
   * Closes open decisions without proof, and returns their number. Call it after you have repaired a lost
   * transaction, or if the database of a branch is gone for good. It changes no participant.
   * @see X/Open, "Distributed Transaction Processing: The XA Specification" (1991), `xa_forget`
   */
  forget(ids: readonly string[]): Promise<number>
  /** Lists decisions, oldest first. */
  decisions(filter?: DecisionFilter): Promise<DecisionRow[]>
  /** Lists this log's prepared branches in all participants. */
  prepared(options?: Pick<RecoverOptions, 'timeoutMs' | 'signal'>): Promise<PreparedBranches>
}

/**
 * Returns a coordinator that commits in several databases atomically, and stores its decisions in the
 * database of `hf`. That database can take part too, and is the only one that may be SQLite. The other
 * servers need `max_prepared_transactions` above 0, and every database needs `migrate`. Does no I/O.
 *
 * @throws CONFIG_INVALID
 * @see Mohan, Lindsay and Obermarck, "Transaction management in the R* distributed database management
 * system" (1986)
 * @example
 * ```ts
 * const both = createTwoPhase(shop, { shop, bank })
 * await shop.worker([both.recovery]).start()
 * await both.transaction(async (tx) => {
 *   await createOrder(tx.shop, order)
 *   await debit(tx.bank, order)
 * })
 * ```
 */
export function createTwoPhase<const P extends TwoPhaseParticipants>(
  hf: AnyHoldfast,
  participants: P,
  options: CoordinatorOptions = {},
): TwoPhaseCoordinator<P> {
  const subject = 'createTwoPhase'
  const owner = internalsOf(subject, hf)
  checkArguments(subject, isObject('participants', participants))
  const stores = Object.fromEntries(
    Object.entries(participants).map(([name, one]) => [name, internalsOf(subject, one).store]),
  )
  const { recovery, ...settings } = resolveOptions(subject, CoordinatorSchema, options)
  checkParticipants(subject, stores, owner.store)
  const engine = new TwoPhase(owner.store, stores, { ...settings, log: owner.log })
  owner.closers.add(() => engine.close())

  function select(names: readonly string[] = Object.keys(stores)) {
    const isSome = Array.isArray(names) && names.length > 0 && new Set(names).size === names.length
    checkArguments(
      'twoPhase.transaction',
      (isSome && names.every((name) => Object.hasOwn(stores, name))) ||
        `only must list some of the participants, each once: ${Object.keys(stores).join(', ')}`,
    )
    return {
      stores: names.map((name) => stores[name] as Store),
      named: (open: readonly BegunTransaction[]) =>
        Object.fromEntries(open.map((tx, index) => [names[index], applicationTx(tx)])) as never,
    }
  }

  return {
    [INTERNALS]: { engine, select },
    async transaction(work, given) {
      checkArguments('twoPhase.transaction', isFunction('the work', work))
      const { only, ...limits } = resolveOptions('twoPhase.transaction', RunSchema, given)
      const { stores, named } = select(only)
      for (const store of stores) refuseNesting('twoPhase.transaction', store)
      // Like `hf.transaction`, this is the application's own work, and needs no turn.
      return runApplicationCode({ turns: [], timeoutMs: limits.timeoutMs }, ({ call }) =>
        engine.run(stores, (open) => call(open, () => work(named(open))), limits),
      )
    },
    recovery: {
      [WORK]: {
        owner,
        part: {
          name: `two-phase recovery ${settings.name}`,
          create: () => backgroundRecovery(engine, recovery),
        },
      },
    },
    check: () => engine.check(),
    recover: async (given) => engine.recover(resolveOptions('twoPhase.recover', RecoverSchema, given)),
    forget: async (ids) => engine.forget(resolveOptions('twoPhase.forget', ForgetSchema, { ids }).ids),
    decisions: async (filter) =>
      engine.decisions(resolveOptions('twoPhase.decisions', DecisionFilterSchema, filter)),
    prepared: async (given) => engine.prepared(resolveOptions('twoPhase.prepared', PreparedSchema, given)),
  }
}
