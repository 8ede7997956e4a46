import { formatAnomalyCount, totalAnomalies } from './rows.ts'
import { paint, readNextLine } from './table.ts'
import { wrap } from './wrap.ts'

interface FlowRun<Kind extends string> {
  readonly mode: string
  readonly anomalies: Readonly<Record<Kind, number>>
  readonly findings: readonly (string | { readonly text: string })[]
}

interface FlowReportOptions<Kind, Run> {
  readonly anomalies: readonly (readonly [kind: Kind, label: string])[]
  readonly figures: readonly (readonly [label: string, value: (run: Run) => number | string])[]
  readonly ok: boolean
  readonly colour: boolean
  readonly verbose: boolean
  /** The file to read next, in the demo's folder. */
  readonly readNext: string
}

/** Formats the results of the two-phase or replicas flow, with one column for each run. */
export function flowReport<Kind extends string, Run extends FlowRun<Kind>>(
  runs: readonly Run[],
  { anomalies, figures, ok, colour, verbose, readNext }: FlowReportOptions<Kind, Run>,
): string {
  const { bad, good, dim, strong } = paint(colour)
  const nameOf = (run: Run) => run.mode.replaceAll('-', ' ')
  const pad = (value: number | string) => String(value).padStart(18)
  const row = (label: string, cell: (run: Run) => string) =>
    `  ${label.padEnd(42)}${runs.map(cell).join('')}\n`

  let text = `\n${strong(row('anomalies', (run) => pad(nameOf(run))))}`
  for (const [kind, label] of anomalies)
    text += row(label, (run) => (run.anomalies[kind] > 0 ? bad : good)(pad(run.anomalies[kind])))
  text += '\n'
  for (const [label, value] of figures) text += dim(row(label, (run) => pad(value(run))))
  for (const run of runs.filter(({ findings }) => verbose && findings.length > 0)) {
    text += `\n  ${nameOf(run)}: examples of anomalies\n`
    for (const finding of run.findings.slice(0, 8))
      text += dim(wrap(typeof finding === 'string' ? finding : finding.text, 4))
  }
  const totals = runs.map((run) => `${nameOf(run)}: ${formatAnomalyCount(totalAnomalies(run.anomalies))}.`)
  return `${text}\n${(ok ? good : bad)(wrap(totals.join(' '), 2))}${readNextLine(readNext)}`
}
