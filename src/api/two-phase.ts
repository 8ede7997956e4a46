import type * as v from 'valibot'
import { checkArguments, isFunction, isObject } from '../core/validation/arguments.ts'
import type { Stored } from '../core/validation/codec.ts'
import { resolveOptions } from '../core/validation/option-schemas.ts'
import { runApplicationCode } from '../primitives/callback/run-application-code.ts'
import { applicationTx, callApplication, refuseNesting } from '../store/orm/application-tx.ts'
import type { BegunTransaction, Store } from '../store/store.ts'
import { backgroundRecovery, drainRecovery } from '../two-phase/background-recovery.ts'
import type { DecisionFilter, DecisionRecord } from '../two-phase/decision-log.ts'
import {
  type CoordinatorOptions,
  CoordinatorSchema,
  checkParticipants,
  DecisionFilterSchema,
  ForgetSchema,
  PreparedSchema,
  type RecoverOptions,
  RecoverSchema,
  RunSchema,
  type TwoPhaseOptions,
} from '../two-phase/options.ts'
import type { RecoveryReport } from '../two-phase/recover.ts'
import { type PreparedBranches, TwoPhase } from '../two-phase/two-phase.ts'
import { reportToAttempt } from '../work/attempts/application-function.ts'
import type { TxOf } from './holdfast.ts'
import { type AnyHoldfast, INTERNALS, internalsOf, WORK, type WorkDefinition } from './internals.ts'
import { callOnce, checkOnce, identityOfOnce, type OnceRequest } from './once.ts'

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
     * Returns the stores with these names, and a function that turns their open transactions into the object
     * that the application's callback receives.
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
   * after a serialization failure or a deadlock, even one across databases, so it must have no other side effects.
   *
   * @throws TWO_PHASE_SETUP before any transaction starts, for example if a server cannot prepare, or if stores share
   * a pool that is too small for them
   * @throws TWO_PHASE_ABORTED if the decision was not stored
   * @throws TWO_PHASE_IN_DOUBT (outcome `unknown`) if the log became unreachable during the decision
   */
  transaction<T, Name extends keyof P & string = keyof P & string>(
    work: (transactions: BranchTransactions<P, Name>) => T | PromiseLike<T>,
    options?: TwoPhaseOptions & {
      /** The participants of this transaction. Default: all. */
      readonly only?: readonly Name[]
    },
  ): Promise<T>
  /**
   * Like `transaction`, but commits at most once per idempotency key. A repeated request gets the stored result, and
   * a concurrent one waits for it. The request, the result and their retention follow the rules of `hf.once`.
   *
   * The key commits together with the decision, so the log's database takes part even if `only` or the participants
   * omit it. If the call throws TWO_PHASE_IN_DOUBT, repeat it with the same key.
   *
   * @throws IDEMPOTENCY_KEY_REUSED if the key was used with another `input`
   * @throws the errors of `transaction`
   * @example
   * ```ts
   * const both = createTwoPhase(shop, { shop, bank })
   * await both.once({ scope: 'ada', idempotencyKey: 'order-17', input: order }, async (tx) => {
   *   await createOrder(tx.shop, order)
   *   await debit(tx.bank, order)
   * })
   * ```
   */
  once<T, Name extends keyof P & string = keyof P & string>(
    request: OnceRequest,
    work: (transactions: BranchTransactions<P, Name>) => T | PromiseLike<T>,
    options?: TwoPhaseOptions & {
      /** The participants whose transactions `work` receives. Default: all. */
      readonly only?: readonly Name[]
    },
  ): Promise<Stored<T>>
  /**
   * Finishes the transactions of crashed processes. Add it to the list of at least one worker. Without it, such a
   * transaction stays half committed until another call waits for its locks.
   */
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
   * Marks decisions as finished without checking that every participant has applied them, and returns how
   * many it has marked. Call it after you have repaired a lost transaction, or if the database of a branch is
   * gone permanently. It changes no participant.
   * @see X/Open, "Distributed Transaction Processing: The XA Specification" (1991), `xa_forget`
   */
  forget(ids: readonly string[]): Promise<number>
  /** Lists decisions, oldest first. */
  decisions(filter?: DecisionFilter): Promise<DecisionRecord[]>
  /** Lists this log's prepared branches in all participants. */
  prepared(options?: Pick<RecoverOptions, 'timeoutMs' | 'signal'>): Promise<PreparedBranches>
}

/**
 * The advice in the error message when a two-phase commit is started inside a transaction. The usual advice
 * is to use the enclosing transaction, but the databases would then commit separately.
 */
const NESTED = {
  inTransaction:
    'a two-phase commit cannot join it. For an idempotency key, call twoPhase.once outside any transaction. ' +
    'From a handler, start a saga that calls s.twoPhase',
  inSaga: 'use s.twoPhase',
}

/**
 * Returns a coordinator that commits in several databases atomically, and stores its decisions in the
 * database of `hf`. That database can take part too, and is the only one that may be SQLite. The other
 * servers need `max_prepared_transactions` above 0, and every database needs `migrate`. Does no I/O.
 *
 * The coordinator ends a deadlock across databases by retrying the younger transaction. Only a timeout ends a
 * cycle that leads through one of these:
 *
 * - a database that is not a participant or the log of the youngest transaction's coordinator, or the workers
 *   of a Citus cluster;
 * - a wait in your code, for example for an HTTP call, a distributed lock, a pooled connection or a separate
 *   transaction;
 * - the write lock of an SQLite log, if one of the transactions omits the log from `only`, but needs that
 *   lock to write its decision;
 * - a table lock or a shared advisory lock of a branch that has already prepared;
 * - a branch in which your code changes `application_name`, because Holdfast recognizes branches by a label
 *   that it appends there.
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
  const settings = resolveOptions(subject, CoordinatorSchema, options)
  checkParticipants(subject, stores, owner.store)
  const engine = new TwoPhase(owner.store, stores, { ...settings, log: owner.log })
  owner.closers.add(() => engine.close())

  function select(names: readonly string[] = Object.keys(stores), caller = 'twoPhase.transaction') {
    const isSome = Array.isArray(names) && names.length > 0 && new Set(names).size === names.length
    checkArguments(
      caller,
      (isSome && names.every((name) => Object.hasOwn(stores, name))) ||
        `only must list some of the participants, each once: ${Object.keys(stores).join(', ')}`,
    )
    return {
      stores: names.map((name) => stores[name] as Store),
      named: (open: readonly BegunTransaction[]) =>
        Object.fromEntries(open.map((tx, index) => [names[index], applicationTx(tx)])) as never,
    }
  }

  function run<T>(
    stores: readonly Store[],
    limits: Omit<v.InferOutput<typeof RunSchema>, 'only'>,
    work: (open: readonly BegunTransaction[]) => T | PromiseLike<T>,
  ): Promise<T> {
    // Like `hf.transaction`, this is the application's own work, and needs no permit to use a connection.
    return runApplicationCode({ turns: [], timeoutMs: limits.timeoutMs }, ({ call }) =>
      engine.run(stores, (open) => call(open, () => work(open)), limits),
    )
  }

  async function once(request: OnceRequest, work: (transactions: never) => unknown, given: unknown) {
    const subject = 'twoPhase.once'
    checkOnce(subject, request, work)
    const { only, ...limits } = resolveOptions(subject, RunSchema, given)
    const { stores, named } = select(only, subject)
    const withLog = [...new Set([...stores, owner.store])]
    for (const store of withLog) refuseNesting(subject, store, NESTED)
    return callOnce(subject, owner, request, work, (body) =>
      run(withLog, limits, (open) => {
        const inLog = open[withLog.indexOf(owner.store)] as BegunTransaction
        return body(inLog, () => callApplication(open, () => work(named(open.slice(0, stores.length)))))
      }),
    )
  }

  return {
    [INTERNALS]: { engine, select },
    async transaction(work, given) {
      checkArguments('twoPhase.transaction', isFunction('the work', work))
      const { only, ...limits } = resolveOptions('twoPhase.transaction', RunSchema, given)
      const { stores, named } = select(only)
      for (const store of stores) refuseNesting('twoPhase.transaction', store, NESTED)
      const committed = run(stores, limits, (open) => work(named(open)))
      return reportToAttempt(owner.store, committed)
    },
    once: (request, work, given) =>
      reportToAttempt(owner.store, once(request, work, given), () => [identityOfOnce(request)]) as never,
    recovery: {
      [WORK]: {
        owner,
        part: {
          name: `two-phase recovery ${settings.name}`,
          howToRename:
            'if these are two coordinators, pass a different name option to the createTwoPhase that you added; the other needs its name to recover its transactions',
          create: () => backgroundRecovery(engine, settings.recovery),
          drain: (signal) => drainRecovery(engine, signal),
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
