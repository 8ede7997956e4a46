import type { RunResult } from '../run/run.ts'
import { ANOMALY_ROWS, FAULT_LABELS, formatAnomalyCount, latencyNote, totalAnomalies } from './rows.ts'
import { wrap } from './wrap.ts'

interface Paint {
  bad(text: string): string
  good(text: string): string
  dim(text: string): string
  strong(text: string): string
}

export function paint(colour: boolean): Paint {
  const inColour = (code: string) => (text: string) => (colour ? `\u001b[${code}m${text}\u001b[0m` : text)
  return { bad: inColour('31'), good: inColour('32'), dim: inColour('2'), strong: inColour('1') }
}

/** Formats the results as a table with one column for each run. */
export function comparison(
  runs: readonly RunResult[],
  { bad, good, dim, strong }: Paint,
  verbose: boolean,
): string {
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
  if (!verbose) return text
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
  const note = latencyNote(runs)
  if (note !== undefined) text += `\n${dim(wrap(note, 2))}`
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
  const lines = run.findings.map(({ text }) => wrap(text, 4))
  const stuck = run.stuck.map(({ state, count }) => wrap(`${count} stuck in status ${state}`, 4))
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
  const cancelsMore = naive !== undefined && holdfast !== undefined && holdfast.cancelled > naive.cancelled
  const why =
    'Holdfast cancels more orders because it refuses those without stock or money. The naive run sells portions that do not exist, ' +
    'overdraws accounts, and leaves other orders half done.'
  return `${cancelsMore ? `\n${wrap(why, 2)}` : ''}\n${(ok ? good : bad)(wrap(sentences.join(' '), 2))}`
}

/** Formats the last line of a flow. `file` is in the demo's folder. */
export function readNextLine(file: string): string {
  return `\n  Read next: examples/food-delivery/${file}\n`
}
