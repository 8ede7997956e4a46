import type { Run } from './run-ways.ts'
import type { Way } from './ways.ts'

/** Formats a table for runs that share a store and a process count. */
export function printRuns(runs: readonly Run[], ways: readonly Way[]): string {
  const [first] = runs
  if (first === undefined) return ''
  const head = ['way', 'confirmed', 'lost', 'refused', 'per s', '']
  const rows = runs.map((run) => [
    ways.find((w) => w.name === run.way)?.title ?? run.way,
    String(run.confirmed),
    String(run.lost),
    String(run.refused),
    run.confirmed === 0 ? '-' : String(run.perSecond),
    remark(run),
  ])
  const widths = head.map((_, i) => Math.max(...[head, ...rows].map((row) => (row[i] as string).length)))
  const lines = [head, ...rows].map((row) =>
    row
      .map((cell, i) =>
        i === 0 || i === 5 ? cell.padEnd(widths[i] as number) : cell.padStart(widths[i] as number),
      )
      .join('  ')
      .trimEnd(),
  )
  const processes = first.processes === 1 ? '1 process' : `${first.processes} processes`
  return (
    `${first.store}, ${processes}, ${first.clients} clients, ${first.deposits} deposits of 1 into one ` +
    `account\n\n${lines.map((l) => `  ${l}\n`).join('')}\n`
  )
}

function remark({ keeps, lost }: Run): string {
  if (lost === 0) return ''
  return keeps ? 'LOSS' : 'unsafe'
}

/** Formats the last lines. With `verbose`, they include the errors with which deposits were refused. */
export function printConclusion(runs: readonly Run[], verbose: boolean): string {
  const lostBy = (isSafe: boolean) =>
    runs.reduce((sum, { keeps, lost }) => sum + (keeps === isSafe ? lost : 0), 0)
  const refusals = new Set(
    runs.flatMap(({ way, refusal }) => (verbose && refusal ? `${way}: ${refusal}\n` : [])),
  )
  return `${[...refusals].join('')}The unsafe ways lost ${lostBy(false)} confirmed deposits. The safe ways lost ${lostBy(true) || 'none'}.\n\nRead next: examples/bank/ways.ts\n`
}
