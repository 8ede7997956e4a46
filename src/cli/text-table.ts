import stringWidth from 'string-width'
import { printableLine } from '../core/text/printable.ts'

/** Formats rows as a table and escapes the cells. `right` lists the indexes of right-aligned columns. */
export function alignColumns(cells: readonly (readonly string[])[], right: readonly number[] = []): string[] {
  const rows = cells.map((row) => row.map(printableLine))
  const widths: number[] = []
  for (const row of rows) {
    row.forEach((cell, i) => {
      widths[i] = Math.max(widths[i] ?? 0, stringWidth(cell))
    })
  }
  return rows.map((row) =>
    row
      .map((cell, i) => {
        const padding = ' '.repeat((widths[i] ?? 0) - stringWidth(cell))
        return right.includes(i) ? padding + cell : cell + padding
      })
      .join('  ')
      .trimEnd(),
  )
}
