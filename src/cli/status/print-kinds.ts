import stringWidth from 'string-width'
import { describeLimits, describeTrend, lagsOf } from '../../admin/model/kinds.ts'
import type { Count, KindView, Lag } from '../../admin/model.ts'
import { printAge } from '../../core/text/print-age.ts'
import { WORK_STATES } from '../../work/rows/states.ts'
import { alignColumns } from '../text-table.ts'

const NOTHING = '-'

interface Column {
  readonly title: string
  readonly isText?: true
  cell(kind: KindView): string
}

/**
 * Prints a row for each kind. Columns that do not fit into `width` continue in another table. Empty columns
 * and rows are left out.
 */
export function printKinds(kinds: readonly KindView[], lags: readonly Lag[], width = 80): string[] {
  if (kinds.length === 0) return []
  const counts = WORK_STATES.map(
    (state): Column => ({ title: state, cell: (kind) => printCount(kind.counts[state]) }),
  )
  const others: Column[] = [
    { title: 'lag', cell: (kind) => printLag(kind, lags) },
    { title: 'workers', cell: ({ processes, pausedBy }) => (pausedBy === null ? `${processes}` : 'paused') },
    { title: 'backlog', isText: true, cell: printBacklog },
    { title: 'last 30 min', isText: true, cell: printRecent },
    { title: 'limits', isText: true, cell: (kind) => describeLimits(kind).join(', ') || NOTHING },
  ]
  const tables: Column[][] = [[]]
  for (const column of [...counts, ...others].filter(({ cell }) =>
    kinds.some((kind) => cell(kind) !== NOTHING),
  )) {
    const last = tables.at(-1) as Column[]
    if (last.length === 0 || printTable(kinds, [...last, column]).every((line) => stringWidth(line) <= width))
      last.push(column)
    else tables.push([column])
  }
  return tables.flatMap((columns) => ['', ...printTable(kinds, columns)]).slice(1)
}

function printTable(kinds: readonly KindView[], columns: readonly Column[]): string[] {
  const nameOf = ({ type, name, topic }: KindView) => `${type} ${name}${topic === null ? '' : `/${topic}`}`
  return alignColumns(
    [
      ['work', ...columns.map(({ title }) => title)],
      ...kinds
        .filter((kind) => columns.some(({ cell }) => cell(kind) !== NOTHING))
        .map((kind) => [nameOf(kind), ...columns.map(({ cell }) => cell(kind))]),
    ],
    columns.flatMap(({ isText }, i) => (isText ? [] : i + 1)),
  )
}

function printLag(kind: KindView, lags: readonly Lag[]): string {
  const [longest] = lagsOf(kind, lags)
  if (longest !== undefined) return printAge(longest.lagMs)
  return kind.usesBroker ? 'unknown' : NOTHING
}

function printBacklog({ backlog }: KindView): string {
  return backlog === null
    ? NOTHING
    : [printCount(backlog.count), describeTrend(backlog)].filter(Boolean).join(', ')
}

function printRecent({ recent: { handled, retried, failed } }: KindView): string {
  const totals = Object.entries({ done: handled, retried, failed }).map(([word, minutes]) => ({
    word,
    total: minutes.reduce((sum, n) => sum + n, 0),
  }))
  return totals.flatMap(({ word, total }) => (total === 0 ? [] : `${total} ${word}`)).join(', ') || NOTHING
}

function printCount(count: Count | undefined): string {
  return count === undefined ? NOTHING : `${count.value}${count.isCapped ? '+' : ''}`
}
