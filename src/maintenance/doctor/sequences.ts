import { isHoldfastError } from '../../core/errors/errors.ts'
import { quotedName } from '../../store/migrations/names.ts'
import { literal } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { type DoctorFinding, note, ok, problem } from './finding.ts'

/** Each sequence, with the tables that hold its numbers. */
const SEQUENCES = [
  { name: 'outbox_sequence_seq', column: 'sequence', tables: ['outbox', 'outbox_parked'] },
  { name: 'outbox_later_id_seq', column: 'id', tables: ['outbox_later'] },
]

/** Finds PostgreSQL sequences that are behind their rows, which happens after logical replication. */
export async function judgeSequences(store: Store): Promise<DoctorFinding[]> {
  const nameOf = (name: string): string => quotedName(store, name)
  const findings: DoctorFinding[] = []
  for (const { name, column, tables } of SEQUENCES) {
    const highest = `greatest(${tables.map((table) => `(select max(${column}) from ${nameOf(table)})`).join(', ')})`
    try {
      const [row] = await store.read<{ highest: string }>(
        `select highest::text from ${nameOf(name)}, ` +
          `(select ${highest} as highest offset 0) as stored where last_value + is_called::integer <= highest`,
      )
      if (row === undefined) continue
      findings.push(
        problem(
          'sequences',
          `${store.tableName(name)} is behind its table; ` +
            'Holdfast corrects that only at the first publish after the server has started',
          // The suggested statement has a WHERE clause, so that it cannot lower a sequence that a publish has
          // corrected in the meantime.
          `run as its owner: select setval(${literal(nameOf(name))}, ` +
            `${row.highest}) from ${nameOf(name)} where last_value <= ${row.highest};`,
        ),
      )
    } catch (error) {
      if (isHoldfastError(error, 'SCHEMA_VERSION_MISMATCH')) return [] // another check reports missing tables
      if (!isHoldfastError(error, 'STATEMENT_FAILED')) throw error
      return [
        note(
          'sequences',
          'could not read the sequences',
          'after a move, run this command as the owner of the tables',
        ),
      ]
    }
  }
  return findings.length > 0 ? findings : [ok('sequences', 'no sequence is behind its table')]
}
