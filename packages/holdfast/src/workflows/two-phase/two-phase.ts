import { channels } from '../../core/diagnostics/channels.ts'
import { throwIfAborted } from '../../core/time/abort.ts'
import { backoffMs } from '../../core/time/backoff.ts'
import { checkArguments, isFunction, isList, isObject } from '../../core/validation/arguments.ts'
import { resolveOptions } from '../../core/validation/option-schemas.ts'
import { isStore } from '../../store/arguments.ts'
import type { OwnTransaction, Store } from '../../store/store.ts'
import { type Recovery, startRecovery } from './background-recovery.ts'
import { canRetryTwoPhase, isLateDecision, type NamedStore, runTwoPhase } from './coordinator.ts'
import { DecisionFinisher } from './decision-finisher.ts'
import {
  type DecisionFilter,
  type DecisionRow,
  findLogId,
  listDecisions,
  markFinished,
} from './decision-log.ts'
import { newLogId } from './gid.ts'
import {
  decisionFilterSchema,
  forgetSchema,
  type RecoverOptions,
  type RecoveryOptions,
  type RunOptions,
  recoverSchema,
  resolveTwoPhase,
  type TakeOverOptions,
  type TwoPhaseOptions,
  takeOverSchema,
  twoPhaseRunSchema,
} from './options.ts'
import {
  listPreparedBranches,
  type PreparedBranch,
  type RecoverContext,
  type RecoveryReport,
  recover,
} from './recover.ts'
import { checkCanPrepare, type LogIdentity, openLog } from './setup.ts'

/** One transaction for each store, in the same order as the stores. */
export type TransactionsOf<Stores extends readonly unknown[]> = { [I in keyof Stores]: OwnTransaction }

/** A two-phase commit coordinator with its decision log and its participants. */
export interface TwoPhase extends AsyncDisposable {
  /** The store of the decision log. It can take part in transactions even if it is not in `participants`. */
  readonly decisionStore: Store

  /**
   * Runs `work` in a transaction on each of `stores`, and commits all of them or none.
   *
   * If the promise resolves, the commit decision is durable. A participant that could not commit is logged as
   * a warning, and recovery commits it later. If the promise rejects, check `error.outcome`. An error from
   * `work` is rethrown after the rollback.
   *
   * The commits are not simultaneous: a reader can see the changes in one store before those in another.
   * `work` receives the transactions in the order of `stores`, and runs at most `retry.maxAttempts` times.
   * @throws TWO_PHASE_SETUP before any transaction starts
   * @throws TWO_PHASE_ABORTED if the commit decision was not stored, for example because recovery had already
   * aborted the transaction
   * @throws TWO_PHASE_IN_DOUBT (outcome `unknown`) if the log became unreachable during the decision
   */
  <const Stores extends readonly Store[], Result>(
    stores: Stores,
    work: (transactions: TransactionsOf<Stores>) => Promise<Result>,
    options?: RunOptions,
  ): Promise<Result>

  /**
   * Checks the configuration of the log and all participants. The first transaction does this too, but a call
   * at start-up finds mistakes earlier. An unreachable participant is checked when it is first used.
   * @throws TWO_PHASE_SETUP with each problem and its remedy
   */
  check(): Promise<void>

  /**
   * Immediately recovers earlier transactions with the same `attemptOf`, regardless of their age. Call it
   * before a retry, so that the retry does not wait for their row locks. A decided transaction is finished.
   * An undecided transaction is aborted, even if its coordinator is still running.
   *
   * The report does not show whether an earlier attempt committed.
   */
  takeOver(options: TakeOverOptions): Promise<RecoveryReport>

  /** Runs one recovery pass, which commits or rolls back the branches that coordinators left prepared. */
  recover(options?: RecoverOptions): Promise<RecoveryReport>
  /** Starts periodic recovery in the background. At least one process must run it. */
  recovery(options?: RecoveryOptions): Recovery

  /**
   * Closes open decisions without proof, and returns their number. Call it after you have repaired a lost
   * transaction, or if the database of a branch is gone for good. It changes no participant.
   * @see X/Open, "Distributed Transaction Processing: The XA Specification" (1991), `xa_forget`
   */
  forget(ids: readonly string[]): Promise<number>

  /** Lists decisions, oldest first. */
  decisions(filter?: DecisionFilter): Promise<DecisionRow[]>
  /** Lists this log's prepared branches in all participants. */
  prepared(options?: { readonly timeoutMs?: number; readonly signal?: AbortSignal }): Promise<{
    readonly branches: readonly PreparedBranch[]
    readonly unreachable: readonly string[]
  }>

  /** Marks this coordinator's decisions as finished now, instead of waiting for the next batch. */
  close(): Promise<void>
}

/** Old decisions are pruned at most once in this interval. */
const PRUNE_EVERY_MS = 60_000

/**
 * Creates a two-phase commit coordinator that stores its decisions in the store `log`. That store can be
 * SQLite, because it never has to prepare. Its own changes commit together with the decision. An operator's
 * tool turns `mayPrune` off, because it knows neither all participants nor the application's `retentionMs`.
 * @throws CONFIG_INVALID
 */
export function createTwoPhase<const Participants extends Readonly<Record<string, Store>>>(
  log: Store,
  given: TwoPhaseOptions<Participants>,
  mayPrune = true,
): TwoPhase {
  checkArguments(
    'createTwoPhase',
    isStore(log),
    isObject('options', given),
    isObject('participants', given?.participants),
  )
  checkArguments('createTwoPhase', ...Object.values(given.participants).map(isStore))
  const options = resolveTwoPhase(given, log)
  const { participants } = given
  const names = new Map(Object.entries(participants).map(([name, store]) => [store, name]))
  const finisher = new DecisionFinisher(log, options.log)
  const checked = new Set<string>()
  let opening: Promise<LogIdentity> | undefined
  let prunedAtMs = Number.NEGATIVE_INFINITY

  /** Opens the decision log and caches the result. A failure is not cached. */
  function identity(): Promise<LogIdentity> {
    opening ??= openLog(log, options.name).catch((error: unknown) => {
      opening = undefined
      throw error
    })
    return opening
  }

  /** Returns the log's id without creating the log. For a missing log, returns an id that matches nothing. */
  async function knownId(): Promise<string> {
    return opening === undefined ? ((await findLogId(log, options.name)) ?? newLogId()) : (await opening).id
  }

  async function checkStores(members: readonly NamedStore[]): Promise<void> {
    const unchecked = members.filter(({ name }) => !checked.has(name))
    await Promise.all(
      unchecked.map(async ({ name, store }) => {
        if (store === log || (await checkCanPrepare(name, store))) checked.add(name)
      }),
    )
  }

  async function run<const Stores extends readonly Store[], Result>(
    stores: Stores,
    work: (transactions: TransactionsOf<Stores>) => Promise<Result>,
    given: RunOptions = {},
  ): Promise<Result> {
    checkArguments('twoPhase', isList('stores', stores), isFunction('the work', work))
    const { isolation, timeoutMs, retry, attemptOf, signal } = resolveOptions(
      'twoPhase',
      twoPhaseRunSchema,
      given,
    )
    const members = nameStores(stores)
    throwIfAborted(signal)
    const { clock } = log
    const untilMs = clock.monotonic() + timeoutMs
    await checkStores(members)
    for (let attempt = 1; ; attempt++) {
      const leftMs = Math.max(1, untilMs - clock.monotonic())
      try {
        const call = { name: options.name, participants: members.map(({ name }) => name), attempt }
        return await channels.twoPhase.trace(call, async () =>
          runTwoPhase(members, (txs) => work(txs as unknown as TransactionsOf<Stores>), {
            logStore: log,
            identity: await identity(),
            options,
            isolation,
            timeoutMs: leftMs,
            attemptOf,
            signal,
            finished: (logId, id) => finisher.add(logId, id),
          }),
        )
      } catch (error) {
        // A clock may have jumped, so measure the clock difference again.
        if (isLateDecision(error)) opening = undefined
        if (attempt >= retry.maxAttempts || !canRetryTwoPhase(error) || clock.monotonic() >= untilMs)
          throw error
        await clock.sleep(backoffMs(attempt, retry, clock), signal)
      }
    }
  }

  function nameStores(stores: readonly Store[]): NamedStore[] {
    // The store of the decision log needs no participant name. Recovery uses the names to find prepared
    // transactions, and this store never prepares.
    const members = stores.map((store) => ({
      store,
      name: names.get(store) ?? (store === log ? '' : undefined),
    }))
    checkArguments(
      'twoPhase',
      stores.length > 0 || 'pass at least one store',
      new Set(stores).size === stores.length || 'the same store is listed twice',
      members.every((member) => member.name !== undefined) ||
        'a store is missing from the participants of createTwoPhase, so recovery could not reach it',
    )
    return members as NamedStore[]
  }

  async function context(given: RecoverOptions, logId?: string): Promise<RecoverContext> {
    const { inDoubtTimeoutMs, timeoutMs } = resolveOptions('recover', recoverSchema, given)
    return {
      logStore: log,
      logId: logId ?? (await identity()).id,
      participants,
      options,
      inDoubtTimeoutMs,
      timeoutMs,
      attemptOf: undefined,
      ids: given.ids,
      signal: given.signal,
    }
  }

  async function takeOver(given: TakeOverOptions): Promise<RecoveryReport> {
    resolveOptions('takeOver', takeOverSchema, given)
    const { stores, attemptOf, ...limits } = given
    // Skip the store of the decision log, which never prepares a transaction.
    const members = nameStores(stores).filter(({ store }) => store !== log)
    const own = Object.fromEntries(members.map(({ name, store }) => [name, store]))
    return recover({ ...(await context({ ...limits, inDoubtTimeoutMs: 0 })), participants: own, attemptOf })
  }

  async function recoverOnce(given: RecoverOptions = {}): Promise<RecoveryReport> {
    const own = await context(given)
    const nowMs = log.clock.monotonic()
    const prunes = mayPrune && nowMs - prunedAtMs >= PRUNE_EVERY_MS
    if (prunes) prunedAtMs = nowMs
    return recover({ ...own, prunes })
  }

  return Object.assign(run, {
    decisionStore: log,
    async check() {
      await identity()
      await checkStores(Object.entries(participants).map(([name, store]) => ({ name, store })))
    },
    takeOver,
    recover: recoverOnce,
    async forget(ids: readonly string[]) {
      resolveOptions('twoPhase.forget', forgetSchema, { ids })
      return markFinished(log, await knownId(), ids, 'forget')
    },
    recovery: (given: RecoveryOptions = {}) => startRecovery(log, options, given, recoverOnce),
    async decisions(filter: DecisionFilter = {}) {
      resolveOptions('twoPhase.decisions', decisionFilterSchema, filter)
      return listDecisions(log, await knownId(), filter)
    },
    async prepared(given: { timeoutMs?: number; signal?: AbortSignal } = {}) {
      resolveOptions('recover', recoverSchema, given)
      const { branches, unreachable } = await listPreparedBranches(await context(given, await knownId()))
      return { branches, unreachable: [...unreachable.keys()] }
    },
    close: () => finisher.flush(),
    [Symbol.asyncDispose]: () => finisher.flush(),
  })
}
