import { mkdirSync } from 'node:fs'
import { resolve } from 'node:path'
import type { Anomalies } from './audit/audit.ts'
import type { Io } from './main.ts'
import { type DemoOptions, type OrderFlow, readOptions } from './options.ts'
import { checkOutputPaths } from './outputs.ts'
import { writePage } from './report/page.ts'
import { type Screen, screen } from './report/progress.ts'
import { ANOMALY_ROWS, totalAnomalies } from './report/rows.ts'
import { comparison, findings, paint, readNextLine, verdict } from './report/table.ts'
import { wrap } from './report/wrap.ts'
import { type History, openHistory } from './run/history.ts'
import { type RunResult, run } from './run/run.ts'
import { planWorkload } from './run/workload.ts'
import { FAULT_LEVELS } from './shared/faults.ts'

const EXIT = { ok: 0, problem: 1 }
/** Git ignores this folder. */
const REPORTS = '.cache'

/**
 * Runs the four services and returns the exit code. The demo either compares the naive version with the
 * Holdfast version, or disables one Holdfast mechanism at a time (`--ablation`).
 */
export async function runDemo<Mechanism extends string>(
  flow: OrderFlow<Mechanism>,
  argv: readonly string[],
  io: Io,
  signal: AbortSignal,
): Promise<number> {
  const given = readOptions(argv, flow)
  if (given.help) {
    io.out(flow.help)
    return EXIT.ok
  }
  const needsReport = given.htmlFile === undefined && !given.json && !given.ablation
  if (needsReport) mkdirSync(REPORTS, { recursive: true })
  const options = needsReport ? { ...given, htmlFile: `${REPORTS}/${flow.reportName}` } : given
  // With PostgreSQL, `--keep` leaves the databases on the server and does not use the folder.
  checkOutputPaths({
    ...options,
    keepFolder: options.postgresUrl === undefined ? options.keepFolder : undefined,
  })
  const history = openHistory(options.historyFile)
  try {
    const demo = new Demo(flow, options, io, history, signal)
    return options.ablation ? await demo.ablation() : await demo.compare()
  } finally {
    await history.close()
  }
}

class Demo<Mechanism extends string> {
  readonly #flow: OrderFlow<Mechanism>
  readonly #options: DemoOptions<Mechanism>
  readonly #io: Io
  readonly #history: History
  readonly #signal: AbortSignal
  readonly #screen: Screen

  constructor(
    flow: OrderFlow<Mechanism>,
    options: DemoOptions<Mechanism>,
    io: Io,
    history: History,
    signal: AbortSignal,
  ) {
    this.#flow = flow
    this.#options = options
    this.#io = io
    this.#history = history
    this.#signal = signal
    this.#screen = screen(io, options)
  }

  /** Runs the naive version and the Holdfast version, and prints the results side by side. */
  async compare(): Promise<number> {
    const { only, without, faults, json, verbose, htmlFile, orders, seed } = this.#options
    const print = (text: string): void => (json ? undefined : this.#io.out(text))
    print(
      wrap(
        `Placing ${orders} ${orders === 1 ? 'order' : 'orders'} with four services, ` +
          `each with its own process and ${this.#database()} database (faults: ${faults}, seed: ${seed}).`,
      ),
    )
    if (only === undefined)
      print('The same workload runs twice: first without Holdfast ("naive"), then with it.\n')
    const runs: RunResult[] = []
    if (only !== 'holdfast') runs.push(await this.#run('naive'))
    if (only !== 'naive') runs.push(await this.#run('holdfast', without))
    const ok = isExpectedResult(runs, faults !== 'none')
    if (htmlFile !== undefined) writePage(htmlFile, runs, { ok, orders, seed, faults })
    if (json) {
      this.#io.out(`${JSON.stringify({ runs: runs.map(toJson), ok })}\n`)
    } else {
      const paints = paint(this.#io.colour)
      print(comparison(runs, paints, verbose))
      for (const result of runs)
        if (verbose || (result.mode === 'holdfast' && without === undefined)) print(findings(result, paints))
      print(verdict(runs, ok, paints))
      print(nextSteps(this.#flow, htmlFile))
    }
    return ok ? EXIT.ok : EXIT.problem
  }

  /** Disables one mechanism at a time. Each run must show the anomaly that its mechanism prevents. */
  async ablation(): Promise<number> {
    const results: { without: Mechanism; result: RunResult }[] = []
    const { prevents } = this.#flow
    for (const without of Object.keys(prevents) as Mechanism[]) {
      results.push({ without, result: await this.#run('holdfast', without) })
    }
    const complete = await this.#run('holdfast')
    const ok =
      results.every(({ without, result }) => result.anomalies[prevents[without]] > 0) &&
      totalAnomalies(complete.anomalies) === 0 &&
      complete.everythingEnded
    if (this.#options.json) {
      const ablation = results.map(({ without, result }) => ({ without, anomalies: result.anomalies }))
      this.#io.out(`${JSON.stringify({ ablation, complete: toJson(complete), ok })}\n`)
    } else {
      this.#io.out(
        comparisonOfAblation(results, prevents, complete, {
          colour: this.#io.colour,
          verbose: this.#options.verbose,
        }),
      )
    }
    return ok ? EXIT.ok : EXIT.problem
  }

  async #run(mode: 'naive' | 'holdfast', without?: Mechanism): Promise<RunResult> {
    const { orders, seed, faults, killAt, postgresUrl, keepFolder } = this.#options
    const name = without === undefined ? mode : `without-${without}`
    const result = await run({
      name,
      version: mode === 'naive' ? { name: 'naive' } : this.#flow.version(without),
      workload: planWorkload(orders, seed),
      seed,
      faults: FAULT_LEVELS[faults],
      killAt: mode === 'holdfast' ? killAt : [],
      kafkaNodes: this.#options.kafkaNodes,
      storage: { postgresUrl, keepFolder: keepFolder === undefined ? undefined : resolve(keepFolder) },
      history: this.#history,
      onProgress: (progress) => this.#screen.show(name, progress),
      signal: this.#signal,
    })
    this.#screen.done(name, result)
    return result
  }

  #database(): string {
    return this.#options.postgresUrl === undefined ? 'SQLite' : 'PostgreSQL'
  }
}

/**
 * Returns true if the Holdfast run has no anomalies. If both versions ran with injected faults, the naive run
 * must also have at least one anomaly.
 */
function isExpectedResult(runs: readonly RunResult[], faults: boolean): boolean {
  return runs.every((result) =>
    result.mode === 'holdfast'
      ? totalAnomalies(result.anomalies) === 0 && result.everythingEnded
      : !faults || runs.length === 1 || totalAnomalies(result.anomalies) > 0,
  )
}

function nextSteps<Mechanism extends string>(
  { otherFlows = {}, readNext }: OrderFlow<Mechanism>,
  htmlFile: string | undefined,
): string {
  const others = Object.entries(otherFlows).map(
    ([name, subject]) => `    npm start -- --flow ${name.padEnd(12)}${subject}\n`,
  )
  const more = others.length === 0 ? '' : `  Other flows:\n${others.join('')}`
  return `\n  The report, with a timeline of the faults: ${htmlFile}\n${more}${readNextLine(readNext)}`
}

function toJson(result: RunResult): object {
  const { name, mode, without, orders, anomalies, ordersPerSecond, p50Ms, p99Ms, kills } = result
  const { ended, delivered, cancelled, everythingEnded, stuck, faults, retries } = result
  return {
    mode,
    name,
    ...(without === undefined ? {} : { without }),
    orders,
    anomalies,
    ordersPerSecond,
    p50Ms,
    p99Ms,
    kills,
    ended,
    delivered,
    cancelled,
    everythingEnded,
    stuck,
    faults,
    retries,
    findings: result.findings,
  }
}

function comparisonOfAblation<Mechanism extends string>(
  results: readonly { without: Mechanism; result: RunResult }[],
  prevents: OrderFlow<Mechanism>['prevents'],
  complete: RunResult,
  { colour, verbose }: { readonly colour: boolean; readonly verbose: boolean },
): string {
  const { bad, good, strong } = paint(colour)
  const words = new Map<keyof Anomalies, string>(ANOMALY_ROWS)
  let text = `\n${strong(`  ${'without'.padEnd(14)}${'expected anomaly'.padEnd(36)}${'found'.padStart(6)}\n`)}`
  for (const { without, result } of results) {
    const own = prevents[without]
    const count = result.anomalies[own]
    const also = ANOMALY_ROWS.filter(([kind]) => kind !== own && result.anomalies[kind] > 0)
      .map(([kind, name]) => `${name}: ${result.anomalies[kind]}`)
      .join(', ')
    text += `  ${without.padEnd(14)}${(words.get(own) ?? '').padEnd(36)}${(count > 0 ? bad : good)(String(count).padStart(6))}\n`
    if (verbose && also !== '') text += wrap(`also ${also}`, 16)
  }
  const total = totalAnomalies(complete.anomalies)
  text += `  ${'(all mechanisms enabled)'.padEnd(50)}${(total > 0 ? bad : good)(String(total).padStart(6))}   ${
    complete.everythingEnded ? 'all orders finished' : 'some orders did not finish'
  }\n`
  return text
}
