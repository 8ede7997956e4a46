import { silentLog } from '../../core/diagnostics/log.ts'
import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { StoreSet } from '../../shards/store-set.ts'
import { LOCAL_ANCHORS } from '../../store/migrations/citus-sql.ts'
import { readSeal } from '../../store/migrations/seal.ts'
import { readFileSeal } from '../../store/migrations/seal-file.ts'
import type { Store } from '../../store/store.ts'
import { HAS_CITUS } from '../../store/transaction/citus-placement.ts'
import { untilVisible } from '../../store/transaction/citus-visibility.ts'
import { type DoctorFinding, problem, warning } from './finding.ts'
import { judgeCluster } from './judge-cluster.ts'

export interface PlacedStore {
  readonly store: Store
  readonly shard?: { readonly name: string; readonly set: StoreSet }
}

/**
 * Checks that the connection string of a `createShards` store points to the database that is recorded under
 * its name.
 */
export async function judgeIdentity({ shard }: PlacedStore): Promise<DoctorFinding[]> {
  try {
    await shard?.set.inspect(shard.name)
  } catch (error) {
    if (isHoldfastError(error, 'SHARD_MISMATCH'))
      return [
        problem(
          'identity',
          errorText(error),
          "check each store's connection string, and the home option. " +
            `If the former database is gone for good, run "holdfast store remove ${shard?.name}"`,
        ),
      ]
    // judgeSchema reports missing tables.
    if (!isHoldfastError(error, 'SCHEMA_VERSION_MISMATCH')) throw error
  }
  return []
}

export async function judgeFileSeal({ store }: PlacedStore): Promise<DoctorFinding[]> {
  const target = await readFileSeal(store)
  if (target === undefined) return []
  const advice = 'use that database, once "holdfast store import" has finished'
  return [problem('seal', `the file is sealed for a move to ${target.label}`, advice)]
}

/** Checks that the store accepts work, and that Citus can commit this work on one node. */
export async function judgePlacement({ store, shard }: PlacedStore): Promise<DoctorFinding[]> {
  const findings: DoctorFinding[] = []
  const has = async (from: string) => (await store.read(`select 1 ${from} limit 1`)).length > 0
  const advice = shard?.set.source.citus ? 'finish the move' : 'use its copy, after "holdfast store unseal"'
  if (await readSeal(store)) findings.push(problem('seal', 'the store is sealed for a move', advice))
  const hasCitus = await has(`where ${HAS_CITUS}`)
  if (hasCitus) findings.push(...(await judgeVisibility(store)))
  if (hasCitus && !(await has(`from ${LOCAL_ANCHORS}`)))
    findings.push(
      warning(
        'anchor',
        'this node has no shard of holdfast_citus.anchor, so each write needs all workers',
        "on a worker, run rebalance_table_shards('holdfast_citus.anchor'); on the coordinator, " +
          "run citus_add_local_table_to_metadata('holdfast_citus.coordinator_anchor')",
      ),
    )
  const citus = shard?.set.source.citus
  if (shard && citus) findings.push(...judgeCluster(await citus.readCluster(), shard.name))
  return findings
}

const VISIBILITY_TIMEOUT_MS = 5_000

async function judgeVisibility(store: Store): Promise<DoctorFinding[]> {
  try {
    await untilVisible(store, AbortSignal.timeout(VISIBILITY_TIMEOUT_MS), silentLog)
    return []
  } catch {
    return [
      problem(
        'visibility',
        'work waits, because a transaction of this node may still be prepared on another node',
        'check that all nodes are up, and run recover_prepared_transactions() on this node',
      ),
    ]
  }
}
