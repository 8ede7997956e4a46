import type { RunResult } from '../run/run.ts'
import { ANOMALY_ROWS, FAULT_LABELS, formatAnomalyCount, totalAnomalies } from './rows.ts'

interface Paint {
  bad(text: string): string
  good(text: string): string
  dim(text: string): string
  strong(text: string): string
}

export function paint(colour: boolean): Paint {
  const wrap = (code: string) => (text: string) => (colour ? `\u001b[${code}m${text}\u001b[0m` : text)
  return { bad: wrap('31'), good: wrap('32'), dim: wrap('2'), strong: wrap('1') }
}

/** Formats the results as a table with one column for each run. */
export function comparison(runs: readonly RunResult[], { bad, good, dim, strong }: Paint): string {
  const label = 34
  const width = 14
  const line = (
    name: string,
    cells: readonly string[],
    colours?: readonly ((t: string) => string)[],
  ): string =>
    `  ${name.padEnd(label)}${cells.map((cell, i) => (colours?.[i] ?? String)(cell.padStart(width))).join('')}\n`
  const all = (cell: (run: RunResult) => string): string[] => runs.map(cell)
  const milliseconds = (value: number | null): string => (value === null ? '–' : `${Math.round(value)} ms`)
  let text = `\n${strong(
    line(
      'anomalies',
      all((r) => r.name),
    ),
  )}`
  for (const [kind, title] of ANOMALY_ROWS) {
    const colours = runs.map((r) => (r.anomalies[kind] > 0 ? bad : good))
    text += line(
      title,
      all((r) => String(r.anomalies[kind])),
      colours,
    )
  }
  text += '\n'
  text += line(
    'orders finished',
    all((r) => `${r.ended}/${r.orders}`),
  )
  text += line(
    'delivered, cancelled',
    all((r) => `${r.delivered}, ${r.cancelled}`),
  )
  text += line(
    'orders per second',
    all((r) => r.ordersPerSecond.toFixed(1)),
  )
  text += line(
    'order latency, median',
    all((r) => milliseconds(r.p50Ms)),
  )
  text += line(
    'order latency, 99th percentile',
    all((r) => milliseconds(r.p99Ms)),
  )
  const injected = Object.entries(FAULT_LABELS).filter(([kind]) =>
    runs.some((r) => (r.faults[kind] ?? 0) > 0),
  )
  if (injected.length > 0) text += `\n  ${strong('injected faults')}\n`
  for (const [kind, title] of injected)
    text += dim(
      line(
        title,
        all((r) => String(r.faults[kind] ?? 0)),
      ),
    )
  return text
}

/** Formats a few examples of the anomalies of one run. */
export function findings(run: RunResult, { dim }: Paint): string {
  const lines = run.findings.map(({ text }) => `    ${text}\n`)
  const stuck = run.stuck.map(({ state, count }) => `    ${count} stuck in status ${state}\n`)
  if (lines.length + stuck.length === 0) return ''
  return `\n  ${run.name}: examples of anomalies\n${dim([...shorten(lines, 12), ...stuck.slice(0, 5)].join(''))}`
}

function shorten(lines: readonly string[], most: number): readonly string[] {
  return lines.length <= most ? lines : [...lines.slice(0, most), `    and ${lines.length - most} more\n`]
}

export function verdict(runs: readonly RunResult[], ok: boolean, { good, bad }: Paint): string {
  const holdfast = runs.find((r) => r.mode === 'holdfast')
  const naive = runs.find((r) => r.mode === 'naive')
  const sentences = [
    naive && `naive: ${formatAnomalyCount(totalAnomalies(naive.anomalies))}.`,
    holdfast &&
      `${holdfast.name}: ${formatAnomalyCount(totalAnomalies(holdfast.anomalies))}, ${
        holdfast.everythingEnded ? 'all orders finished' : 'some orders did not finish'
      }.`,
    !ok &&
      runs.length === 2 &&
      naive !== undefined &&
      totalAnomalies(naive.anomalies) === 0 &&
      'The faults did not break the naive version. Try more orders or another seed.',
  ].filter((s) => typeof s === 'string')
  return `\n  ${(ok ? good : bad)(sentences.join(' '))}\n`
}
