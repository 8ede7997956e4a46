/**
 * Compares the decisions of the log with the receipts of a participant (receipts.ts).
 *
 * "No branch is prepared" does not prove that a branch has committed. The server may be a standby, the URL
 * may lead to another database, and a failover to a lagging standby may have lost the branch. A receipt
 * proves it. The comparison has two directions:
 *
 * - A commit decision has neither a receipt nor a prepared branch: the participant has lost its part.
 * - A receipt has no commit decision: the log has lost the decision, and any writes that committed with it.
 *
 * Holdfast cannot repair either. It records the loss in the decision's row, which stays open until an
 * operator calls `forget`.
 *
 * A failover can also lose a commit that has already been verified. So decisions and receipts are kept for
 * `retentionMs`, and are compared again whenever a server has changed and just before they are deleted. When
 * the log or a participant prunes its rows, it stores the cutoff time in the same transaction, and nothing
 * older is compared.
 */
import { HoldfastError } from '../core/errors/errors.ts'
import type { PreparedListing, Store } from '../store/store.ts'
import {
  type DecisionRecord,
  LOG,
  type LogRequestLimits,
  listDecisions,
  listFinishedCommits,
  readLogState,
  recordLoss,
  type TransactionKey,
} from './decision-log.ts'
import { parseGid } from './gid.ts'
import { findReceipts, listReceipts, type Receipts } from './receipts.ts'

const PAGE = 2_000

/** A participant whose primary has just listed its prepared transactions. */
export interface Witness extends Receipts {
  readonly listing: PreparedListing
  readonly logStore: Store
  readonly limits: LogRequestLimits
}

/** `prepared` also covers a branch that was ended after the listing, and has no receipt. */
export type BranchState = 'applied' | 'prepared' | 'lost' | 'elsewhere'

/**
 * Returns the state of this participant's branch of each decision. The decisions must have been made before
 * the listing. Records each loss.
 * @throws STORE_UNAVAILABLE if the response comes from a different server than the listing did
 */
export async function verifyBranches(
  witness: Witness,
  decisions: readonly DecisionRecord[],
): Promise<Map<string, BranchState>> {
  const { listing, participant, logStore, log, limits } = witness
  const found = await findReceipts(witness, decisions, limits)
  if (found.serverRun !== listing.serverRun)
    throw new HoldfastError('STORE_UNAVAILABLE', { reason: 'the server has changed during recovery' })
  const prepared = new Set(listing.transactions.map(({ gid }) => parseGid(gid)?.id))

  function stateOf({
    id,
    decision,
    databases,
    begunAtMs,
    finishedAtMs,
    lostIn,
  }: DecisionRecord): BranchState {
    if (found.ids.has(id)) return 'applied'
    if (prepared.has(id)) return decision === 'commit' ? 'prepared' : 'applied'
    // Normally only the database that prepared a branch can verify it. Once the decision is finished, the
    // branch cannot still be prepared there, so a copy of that database can verify it too.
    const isCopy = finishedAtMs !== undefined && found.hasAny
    if (databases[participant] !== listing.database && !isCopy) return 'elsewhere'
    if (lostIn?.includes(participant)) return 'lost'
    return decision === 'abort' || begunAtMs < found.prunedBeforeMs ? 'applied' : 'lost'
  }

  const states = new Map(decisions.map((row) => [row.id, stateOf(row)]))
  for (const row of decisions) {
    if (states.get(row.id) === 'lost' && !row.lostIn?.includes(participant))
      await recordLoss(logStore, { ...row, log }, participant, limits)
  }
  return states
}

/**
 * Compares all finished transactions that began before `beforeMs`, in both directions. Some of these
 * decisions may be newer than the participant's listing of prepared transactions. That is safe, because a
 * decision is finished only after its receipt has committed on that server.
 */
export async function verifyFinished(witness: Witness, beforeMs: number): Promise<void> {
  const { logStore, log, participant, limits } = witness
  await eachPage(beforeMs, (before) => verifyReceipts(witness, before))
  await eachPage(beforeMs, async (before) => {
    const page = await listFinishedCommits(logStore, log, before, PAGE, limits)
    const own = page.filter((row) => row.lostIn === undefined && row.participants.includes(participant))
    if (own.length > 0) await verifyBranches(witness, own)
    return page
  })
}

/**
 * Checks the newest page of receipts that precede `before`, and restores any of their decisions that the log
 * has lost. Returns that page.
 */
export async function verifyReceipts(witness: Witness, before: TransactionKey): Promise<TransactionKey[]> {
  const { logStore, log, participant, listing, limits } = witness
  // Read the receipts before the decisions. A receipt commits after its decision, so each receipt's decision
  // is then visible.
  const page = await listReceipts(witness, before, PAGE, limits)
  if (page.length === 0) return page
  const filter = { ids: page.map(({ id }) => id), finished: true, limit: PAGE }
  const decisions = new Map((await listDecisions(logStore, log, filter, limits)).map((row) => [row.id, row]))
  const { prunedBeforeMs } = await readLogState(logStore, log, limits)
  for (const key of page) {
    const row = decisions.get(key.id)
    if (key.begunAtMs < prunedBeforeMs || (row !== undefined && explains(row, participant))) continue
    await recordLoss(logStore, { ...key, log, databases: { [participant]: listing.database } }, LOG, limits)
  }
  return page
}

/** True if the decision's row already accounts for a receipt of `participant`, so that there is no new loss to record. */
function explains(
  { decision, lostIn, participants, finishedAtMs }: DecisionRecord,
  participant: string,
): boolean {
  if (lostIn === undefined) return decision === 'commit'
  return finishedAtMs !== undefined || participants.includes(participant)
}

async function eachPage(
  beforeMs: number,
  visit: (before: TransactionKey) => Promise<readonly TransactionKey[]>,
): Promise<void> {
  let before: TransactionKey | undefined = { begunAtMs: beforeMs, id: '' }
  while (before !== undefined) before = (await visit(before))[PAGE - 1]
}
