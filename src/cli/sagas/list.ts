import { printAge } from '../../core/print-age.ts'
import type { SagaInfo } from '../../saga/operations.ts'
import { alignColumns } from '../text-table.ts'
import { oneLine } from './one-line.ts'

export function printList(sagas: readonly SagaInfo[], nowMs: number): string {
  const rows = sagas.map((saga) => [
    saga.id,
    saga.name,
    saga.state,
    printAge(Math.max(0, nowMs - saga.startedAtMs)),
    oneLine(
      saga.reason ??
        (saga.inMemory
          ? 'runs'
          : saga.isQueued
            ? 'waits for a place'
            : saga.endedAtMs === null
              ? 'waits'
              : ''),
    ),
  ])
  return alignColumns([['id', 'saga', 'state', 'age', 'why'], ...rows]).join('\n')
}
