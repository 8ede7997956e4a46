import { isHoldfastError } from '../../core/errors/errors.ts'
import { LOCAL_ANCHORS } from '../../store/migrations/citus-sql.ts'
import { readSeal } from '../../store/migrations/seal.ts'
import { HAS_CITUS } from '../../store/transaction/citus-placement.ts'
import type { OpenedStore } from '../open-store.ts'
import { type DoctorFinding, ok, problem, warning } from './finding.ts'

/** Checks that the address of a store of `createShards` leads to the database that has had its name. */
export async function judgeIdentity({ shard }: OpenedStore): Promise<DoctorFinding[]> {
  try {
    await shard?.set.inspect(shard.name)
  } catch (error) {
    if (isHoldfastError(error, 'SHARD_MISMATCH'))
      return [
        problem(
          'identity',
          error.message,
          `check the address of each store, and the option home. If the former database is gone for good, run "holdfast store remove ${shard?.name}"`,
        ),
      ]
    // judgeSchema reports missing tables.
    if (!isHoldfastError(error, 'SCHEMA_REVISION')) throw error
  }
  return []
}

/** Checks that the store accepts work, and that Citus can commit this work on one node. */
export async function judgePlacement({ store, shard }: OpenedStore): Promise<DoctorFinding[]> {
  const findings: DoctorFinding[] = []
  const has = async (from: string) => (await store.read(`select 1 ${from} limit 1`)).length > 0
  if (await readSeal(store))
    findings.push(
      problem('seal', 'the store is sealed for a move', 'use its copy, after "holdfast store unseal"'),
    )
  if ((await has(`where ${HAS_CITUS}`)) && !(await has(`from ${LOCAL_ANCHORS}`)))
    findings.push(
      warning(
        'anchor',
        'this node has no shard of holdfast_citus.anchor, so each write needs all workers',
        "on a worker, run rebalance_table_shards('holdfast_citus.anchor'); on the coordinator, run citus_add_local_table_to_metadata('holdfast_citus.coordinator_anchor')",
      ),
    )
  const locality = await shard?.set.source.locality?.(shard.name)
  if (locality?.remote === 0) findings.push(ok('locality', 'the rows of its keys are on its own node'))
  if (locality?.remote)
    findings.push(
      warning(
        'locality',
        `work is no longer local: ${locality.remote} of its ${locality.shards} shards are on another node`,
        'their work stays correct, but needs two-phase commit. Move these shards to the store, or the store to them',
      ),
    )
  return findings
}
