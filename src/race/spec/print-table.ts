import { plural } from '../../core/plural.ts'

/** The rows that one statement returned, as text. */
export interface ResultTable {
  readonly columns: readonly string[]
  readonly rows: readonly (readonly (string | null)[])[]
}

/**
 * Formats a table like libpq's `PQprint`, with a header and aligned columns separated by `|`. Numbers are
 * right-aligned, widths are counted in bytes, and NULL is blank. Returns '' if there are no columns. Pure.
 * @see PostgreSQL, src/interfaces/libpq/fe-print.c
 */
export function printTable({ columns, rows }: ResultTable): string {
  if (columns.length === 0) return ''
  const shapes = columns.map((name, at) => shapeOf(name, rows, at))
  const line = (cells: readonly (string | null)[]) =>
    cells.map((cell, at) => pad(cell ?? '', shapes[at] as Shape)).join('|')
  const lines = [
    line(columns),
    shapes.map(({ width }) => '-'.repeat(width)).join('+'),
    ...rows.map(line),
    `(${plural(rows.length, 'row')})`,
  ]
  return `${lines.join('\n')}\n\n`
}

interface Shape {
  readonly width: number
  readonly numeric: boolean
}

/** A column is numeric if all of its non-empty cells look like numbers. */
function shapeOf(name: string, rows: ResultTable['rows'], at: number): Shape {
  let width = Buffer.byteLength(name)
  let numeric = true
  for (const row of rows) {
    const cell = row[at] ?? ''
    width = Math.max(width, Buffer.byteLength(cell))
    numeric &&= cell === '' || looksNumeric(cell)
  }
  return { width, numeric }
}

/** The same test as in libpq: only these characters, no leading E or e, and a digit at the end. */
function looksNumeric(cell: string): boolean {
  return /^[0-9.Ee -]*[0-9]$/.test(cell) && !/^[Ee]/.test(cell)
}

function pad(cell: string, { width, numeric }: Shape): string {
  const blanks = ' '.repeat(width - Buffer.byteLength(cell))
  return numeric ? blanks + cell : cell + blanks
}
