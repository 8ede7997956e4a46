import { printAge } from '../../core/text/print-age.ts'
import type { SagaInfo } from '../../workflows/saga/admin/operations.ts'
import { alignColumns } from '../text-table.ts'
import { truncateToLine } from './one-line.ts'

export function printSagaList(
  sagas: readonly (SagaInfo & { readonly why: string })[],
  nowMs: number,
): string {
  const rows = sagas.map((saga) => [
    saga.id,
    saga.name,
    saga.state,
    printAge(Math.max(0, nowMs - saga.startedAtMs)),
    truncateToLine(saga.why, 130),
  ])
  return alignColumns([['id', 'saga', 'state', 'age', 'why'], ...rows]).join('\n')
}
