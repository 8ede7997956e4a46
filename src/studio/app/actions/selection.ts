import { useState } from 'preact/hooks'
import type { Selection } from '../parts/table.tsx'

export interface RowSelection<Row> extends Selection {
  /** The selected rows. Rows of other pages stay as they were when they were selected. */
  readonly rows: readonly Row[]
  clear(): void
}

/**
 * Keeps the selected rows of a list until its filter changes. A refresh or another page never deselects a row,
 * because an empty selection would silently extend the next action to all matching rows.
 */
export function useSelection<Row extends { readonly id: string }>(
  filter: object,
  shown: readonly Row[] = [],
): RowSelection<Row> {
  const key = JSON.stringify(filter)
  const [state, setState] = useState({ key, rows: [] as readonly Row[] })
  const select = (rows: readonly Row[]) => setState({ key, rows })
  if (state.key !== key) select([])
  const rows = state.key === key ? state.rows.map((row) => shown.find(({ id }) => id === row.id) ?? row) : []
  const ids = rows.map(({ id }) => id)
  return {
    rows,
    ids,
    toggle: (id) =>
      select(
        ids.includes(id)
          ? rows.filter((row) => row.id !== id)
          : [...rows, ...shown.filter((row) => row.id === id)],
      ),
    clear: () => select([]),
  }
}
