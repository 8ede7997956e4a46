import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { readMembership } from '../../replication/replica/members.ts'
import { countWrongSums } from '../../replication/replica/sums/stored-sums.ts'
import { quotedName } from '../../store/migrations/names.ts'
import type { Store } from '../../store/store.ts'
import { type DoctorFinding, note, ok, problem } from './finding.ts'

const CHECK = 'replica-sums'

/** Compares a replica's stored checksums with its records. They differ if rows were changed while triggers were off. */
export async function judgeReplicaSums(store: Store): Promise<DoctorFinding[]> {
  try {
    if ((await readMembership(store)) === undefined) return []
    const wrong = await store.transaction(countWrongSums, { readOnly: true })
    if (wrong === 0) return [ok(CHECK, "the replica's checksums agree with its records")]
    const remedy =
      'exchanges can miss records; to have the checksums computed again, run: ' +
      `delete from ${quotedName(store, 'replica_sum')};`
    return [problem(CHECK, `${wrong} of the replica's checksums disagree with its records`, remedy)]
  } catch (error) {
    if (!isHoldfastError(error)) throw error
    // Another check reports missing tables.
    return error.code === 'SCHEMA_VERSION_MISMATCH'
      ? []
      : [note(CHECK, "could not check the replica's checksums", errorText(error))]
  }
}
