/**
 * One recovery pass, which finishes the transactions of crashed coordinators.
 *
 * 1. Read the unfinished decisions from the log.
 * 2. List the prepared branches of each participant.
 * 3. For each undecided transaction older than `inDoubtTimeoutMs`, try to insert an abort decision.
 * 4. Commit or roll back each branch according to the stored decision.
 * 5. Mark a decision as finished if all its participants responded and no branch remains.
 *
 * Step 1 must precede step 2. Otherwise a transaction could prepare and decide between the two steps.
 * Recovery would then see a decision without branches and mark it as finished too early.
 *
 * Any number of recovery passes and the coordinator can run concurrently, because all of them follow the same
 * stored decision. If two of them end the same branch, the second finds that the branch no longer exists.
 */
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import type { PreparedTransaction, Store } from '../../store/store.ts'
import { type Decision, type DecisionRow, decideAbort, listDecisions, markFinished } from './decision-log.ts'
import { attemptsPrefix, type Gid, gidPrefix, parseGid } from './gid.ts'
import type { ResolvedTwoPhase } from './options.ts'

/** Transactions are recovered concurrently, so that a blocked transaction does not delay the others. */
const CONCURRENCY = 8

export interface RecoveryReport {
  /** The number of branches that this pass committed. */
  readonly committed: number
  readonly rolledBack: number
  /** The number of undecided branches that are too recent to abort. */
  readonly waiting: number
  /** The branches that this pass could not finish, because a participant or the log was unavailable. */
  readonly pending: readonly PendingBranch[]
  /** The participants whose prepared transactions could not be listed. */
  readonly unreachable: readonly string[]
}

export interface PendingBranch {
  readonly id: string
  readonly participant: string
  readonly decision: Decision | undefined
  readonly error: unknown
}

export interface RecoverContext {
  readonly logStore: Store
  readonly logId: string
  readonly participants: Readonly<Record<string, Store>>
  readonly options: ResolvedTwoPhase
  readonly inDoubtTimeoutMs: number
  readonly timeoutMs: number
  /** If set, only transactions with this `attemptOf` are recovered. */
  readonly attemptOf: string | undefined
  readonly ids?: readonly string[] | undefined
  readonly signal: AbortSignal | undefined
}

/** A prepared transaction of this log, at one participant. */
export interface PreparedBranch extends Gid {
  readonly gid: string
  readonly ageMs: number
}

interface BranchListing {
  readonly branches: readonly PreparedBranch[]
  readonly unreachable: readonly { readonly participant: string; readonly error: unknown }[]
}

/** Lists the prepared transactions of this decision log. Ignores those of unknown participants. */
export async function listPreparedBranches(context: RecoverContext): Promise<BranchListing> {
  const { participants, logId, attemptOf, timeoutMs, signal } = context
  const prefix = attemptOf === undefined ? gidPrefix(logId) : attemptsPrefix(logId, attemptOf)
  const limits = { timeoutMs, ...(signal && { signal }) }
  const listings = await Promise.all(
    Object.entries(participants).map(async ([participant, { prepared }]) => {
      if (prepared === undefined) return { participant, found: [] as PreparedTransaction[] }
      try {
        return { participant, found: await prepared.list(prefix, limits) }
      } catch (error) {
        return { participant, error }
      }
    }),
  )
  const branches = listings.flatMap(({ participant, found = [] }) =>
    found.flatMap(({ gid, ageMs }) => {
      const parsed = parseGid(gid)
      // Two participants can use the same database, so each handles only the gids with its own name.
      return parsed?.log === logId && parsed.participant === participant ? [{ ...parsed, gid, ageMs }] : []
    }),
  )
  const unreachable = listings.flatMap(({ participant, error }) =>
    error === undefined ? [] : [{ participant, error }],
  )
  return { branches, unreachable }
}

export async function recover(context: RecoverContext): Promise<RecoveryReport> {
  const { logStore, logId, options, inDoubtTimeoutMs, ids } = context
  const unfinished =
    context.attemptOf === undefined
      ? await listDecisions(logStore, logId, { ...(ids && { ids }) }, context)
      : []
  const { branches, unreachable } = await listPreparedBranches(context)
  await failpoint('two-phase.recover.listed')

  const byId = new Map<string, PreparedBranch[]>()
  for (const branch of branches)
    if (ids?.includes(branch.id) ?? true) byId.set(branch.id, [...(byId.get(branch.id) ?? []), branch])
  const known =
    byId.size === 0
      ? []
      : await listDecisions(
          logStore,
          logId,
          { ids: [...byId.keys()], finished: true, limit: byId.size },
          context,
        )
  const decisions = new Map(known.map((row) => [row.id, row]))

  const counts = { committed: 0, rolledBack: 0, waiting: 0 }
  const pending: PendingBranch[] = []
  /** The transactions that this recovery pass has aborted and fully rolled back. */
  const aborted: string[] = []
  const open = [...byId.entries()]
  const workers = Array.from({ length: Math.min(CONCURRENCY, open.length) }, async () => {
    for (let next = open.shift(); next !== undefined; next = open.shift()) await recoverTransaction(...next)
  })
  await Promise.all(workers)

  const incomplete = new Set(pending.map((p) => p.id))
  const responded = new Set(Object.keys(context.participants))
  for (const { participant } of unreachable) responded.delete(participant)
  const done = unfinished.filter((row) => isFinished(row, responded, incomplete))
  await markFinished(logStore, [...done.map((row) => row.id), ...aborted], context)
  for (const row of unfinished) {
    for (const participant of row.participants.filter((name) => !responded.has(name))) {
      const error = unreachable.find((u) => u.participant === participant)?.error
      pending.push({ id: row.id, participant, decision: row.decision, error })
    }
  }
  return { ...counts, pending, unreachable: unreachable.map((u) => u.participant) }

  /**
   * Commits or rolls back all branches of one transaction, according to its decision. If there is no decision
   * after `inDoubtTimeoutMs`, tries to store an abort decision.
   */
  async function recoverTransaction(id: string, own: readonly PreparedBranch[]): Promise<void> {
    let decision = decisions.get(id)?.decision
    let first = false
    if (decision === undefined) {
      if (mayStillDecide(own, inDoubtTimeoutMs)) {
        counts.waiting += own.length
        return
      }
      try {
        const made = await decideAbort(
          logStore,
          { id, log: logId, participants: own.map((s) => s.participant), decidedBy: options.owner },
          context,
        )
        decision = made.decision
        first = made.first
        await failpoint('two-phase.recover.decided')
      } catch (error) {
        // The insert can time out if a paused coordinator has inserted a decision but not committed it. A
        // later recovery pass retries.
        for (const { participant } of own) pending.push({ id, participant, decision: undefined, error })
        return
      }
    }
    const ended = await Promise.all(own.map((branch) => endBranch(branch, decision)))
    // Keep the abort decision after the rollback, and only mark it as finished. The decision prevents a
    // paused coordinator from committing later.
    if (first && ended.every((end) => end !== 'failed')) aborted.push(id)
  }

  async function endBranch(
    branch: PreparedBranch,
    decision: Decision,
  ): Promise<'done' | 'absent' | 'failed'> {
    const { prepared } = context.participants[branch.participant] as Store
    const limits = { timeoutMs: context.timeoutMs, ...(context.signal && { signal: context.signal }) }
    try {
      await failpoint('two-phase.recover.ending')
      const end =
        decision === 'commit'
          ? await prepared?.commit(branch.gid, limits)
          : await prepared?.rollback(branch.gid, limits)
      if (end === 'done') counts[decision === 'commit' ? 'committed' : 'rolledBack'] += 1
      return end ?? 'absent'
    } catch (error) {
      pending.push({ id: branch.id, participant: branch.participant, decision, error })
      return 'failed'
    }
  }
}

/** True if the transaction is too recent to abort, because its coordinator might still decide. */
export function mayStillDecide(branches: readonly PreparedBranch[], inDoubtTimeoutMs: number): boolean {
  return branches.every((branch) => branch.ageMs < inDoubtTimeoutMs)
}

function isFinished(
  { id, participants }: Pick<DecisionRow, 'id' | 'participants'>,
  responded: ReadonlySet<string>,
  incomplete: ReadonlySet<string>,
): boolean {
  return !incomplete.has(id) && participants.every((name) => responded.has(name))
}
