import { Arguments, COMMON_OPTIONS, type CommonOptions, UsageError } from './arguments.ts'
import type { Anomalies } from './audit/audit.ts'
import { MECHANISMS, type Mechanism, PREVENTS } from './holdfast/without.ts'
import type { RunOptions } from './run/run.ts'

/** Describes a flow that uses the four services: the default flow or the saga flow. */
export interface OrderFlow<Mechanism extends string> {
  readonly help: string
  /** The command that prints `help`. */
  readonly helpCommand: string
  readonly orders: number
  readonly version: (without: Mechanism | undefined) => RunOptions['version']
  /** Maps each mechanism to the anomaly that it prevents. */
  readonly prevents: Readonly<Record<Mechanism, keyof Anomalies>>
  /** The name of the HTML report, unless `--html` names a file. */
  readonly reportName: string
  /** The file to read next, in the demo's folder. */
  readonly readNext: string
  /** The other flows that the output recommends, each with its subject. */
  readonly otherFlows?: Readonly<Record<string, string>>
}

export interface DemoOptions<Mechanism extends string> extends CommonOptions<Mechanism> {
  readonly killAt: readonly string[]
  readonly postgresUrl: string | undefined
  readonly kafkaNodes: string[] | undefined
  readonly ablation: boolean
  readonly keepFolder: string | undefined
  readonly htmlFile: string | undefined
  readonly historyFile: string | undefined
}

/** Builds the help text of a flow from the shared options and the flow's own parts. */
export function helpOf(own: {
  readonly title: string
  readonly usage: string
  readonly orders: number
  /** Help lines for the options that only this flow has. */
  readonly options?: string
  readonly mechanisms: readonly string[]
  readonly examples: readonly string[]
}): string {
  return `${own.title}

Usage: ${own.usage} [options]

  --orders N         number of orders (default ${own.orders}, or 300 with --ablation)
  --seed N           random seed for the workload and the faults (default 1)
  --faults LEVEL     none, default or heavy (--ablation uses heavy unless you set a level)
${own.options ?? ''}  --kill-at NAMES    crash each service at these failpoints, using the next name after each restart
                     (Holdfast run only), for example inbox.handle.worked,outbox.relay.published
  --store URL        use five temporary databases on postgres://… instead of SQLite files
  --broker URL       use four temporary topics on kafka://HOST:PORT instead of the embedded queue
  --only MODE        run only "holdfast" or only "naive"
  --without NAME     disable one mechanism in the Holdfast run: ${own.mechanisms.join(', ')}
  --ablation         disable one mechanism at a time, and show the anomalies that result
  --keep DIR         keep the databases (SQLite files in DIR, PostgreSQL databases on the server)
  --html FILE        write the HTML report to FILE instead of the folder .cache
  --history FILE     write the customers' requests and responses as JSON lines
  --json             print one JSON object on standard output
  --verbose          show details, examples of anomalies, and stack traces
  --help             show this text

Examples:
${own.examples.map((line) => `  ${line}\n`).join('')}
Exit codes: 0 expected result, 1 unexpected result or error, 64 invalid usage, 130 interrupted.
The Holdfast run is expected to finish all orders without anomalies. Anomalies are expected from the naive run
in a comparison with faults, and from each run in which --ablation disables a mechanism.
`
}

const OPTIONS = {
  ...COMMON_OPTIONS,
  'kill-at': { type: 'string' },
  store: { type: 'string' },
  broker: { type: 'string' },
  ablation: { type: 'boolean' },
  keep: { type: 'string' },
  html: { type: 'string' },
  history: { type: 'string' },
} as const

const DEFAULT_ORDERS = 400

/** The default flow, in which the services react to each other's events. */
export const DEFAULT_FLOW: OrderFlow<Mechanism> = {
  help: helpOf({
    title: 'demo: run four services with injected faults, without and with Holdfast, and compare the results',
    usage: 'npm start --',
    orders: DEFAULT_ORDERS,
    options:
      '  --flow NAME        run another scenario: replicas, saga or two-phase (add --help for its options)\n',
    mechanisms: MECHANISMS,
    examples: [
      'npm start',
      'npm start -- --orders 200 --seed 7 --html demo.html',
      'npm start -- --without inbox',
      'npm start -- --ablation --json',
      'npm start -- --store postgres://postgres@localhost/postgres',
    ],
  }),
  helpCommand: 'npm start -- --help',
  orders: DEFAULT_ORDERS,
  version: (without) => ({ name: 'holdfast', without }),
  prevents: PREVENTS,
  reportName: 'demo.html',
  readNext: 'holdfast/order.ts',
  otherFlows: {
    saga: 'each order as a saga',
    'two-phase': 'two-phase commit across two databases',
    replicas: 'replicas that merge after a partition',
  },
}

/** @throws UsageError */
export function readOptions<Mechanism extends string>(
  argv: readonly string[],
  flow: OrderFlow<Mechanism>,
): DemoOptions<Mechanism> {
  const given = new Arguments(argv, OPTIONS, flow.helpCommand)
  const ablation = given.flag('ablation')
  const common = given.common({
    orders: ablation ? 300 : flow.orders,
    faults: ablation ? 'heavy' : 'default',
    mechanisms: Object.keys(flow.prevents) as Mechanism[],
  })
  const htmlFile = given.text('html')
  if (ablation && (common.only !== undefined || common.without !== undefined))
    throw new UsageError('--ablation selects its own runs; remove --only and --without')
  if (ablation && htmlFile !== undefined) throw new UsageError('--html cannot be combined with --ablation')
  return {
    ...common,
    killAt: given.failpoints('kill-at'),
    postgresUrl: given.postgresUrl('store', 'SQLite files'),
    kafkaNodes: kafkaNodesOf(given.text('broker')),
    ablation,
    keepFolder: given.text('keep'),
    htmlFile,
    historyFile: given.text('history'),
  }
}

function kafkaNodesOf(url: string | undefined): string[] | undefined {
  if (url === undefined) return undefined
  const [, nodes] = /^kafka:\/\/([^/@,]+:\d+(?:,[^/@,]+:\d+)*)\/?$/.exec(url) ?? []
  if (nodes === undefined)
    throw new UsageError('--broker must be kafka://HOST:PORT; omit it to use the embedded queue')
  return nodes.split(',')
}
