import { parseArgs } from 'node:util'
import { type Way, ways } from './ways.ts'

export interface BankArguments {
  /** `sqlite`, `sqlite:PATH`, `postgres://…` or `temporary`. */
  readonly stores: readonly string[]
  readonly clients: number
  readonly deposits: number
  /** The comparison is repeated for each of these process counts. */
  readonly processCounts: readonly number[]
  readonly ways: readonly Way[]
  readonly json: boolean
  readonly verbose: boolean
}

const HELP = `bank: compare nine ways to make concurrent deposits into one account, and count the lost updates

Usage: npm run --silent example -- bank [options]

  --store STORE    temporary (the default: a new PostgreSQL server), postgres://…, sqlite or sqlite:PATH; may be repeated
  --clients N      number of concurrent clients, divided among the processes; default 16
  --deposits N     total number of deposits for each way; default 240
  --processes N,…  repeat the comparison with each of these process counts; default 1,2
  --ways NAME,…    ${ways.map((way) => way.name).join(', ')}; default: all
  --json           print one JSON object: { "runs", "ok" }
  --verbose        show why deposits were refused
  --help           show this text

Exit codes: 0 success, 1 a safe way lost deposits or the store is unreachable, 64 invalid usage.
`

/** Parses the command line. Exits the process after printing the help text or a usage error. */
export function readArguments(argv: readonly string[]): BankArguments {
  const values = parse(argv)
  if (values.help) {
    process.stdout.write(HELP)
    process.exit(0)
  }
  return {
    stores: (values.store ?? ['temporary']).map(checkStore),
    clients: count('clients', values.clients),
    deposits: count('deposits', values.deposits),
    processCounts: values.processes.split(',').map((text) => count('processes', text)),
    ways: values.ways.split(',').map(wayNamed),
    json: values.json,
    verbose: values.verbose,
  }
}

function parse(argv: readonly string[]) {
  try {
    return parseArgs({
      args: [...argv],
      options: {
        store: { type: 'string', multiple: true },
        clients: { type: 'string', default: '16' },
        deposits: { type: 'string', default: '240' },
        processes: { type: 'string', default: '1,2' },
        ways: { type: 'string', default: ways.map((w) => w.name).join(',') },
        json: { type: 'boolean', default: false },
        verbose: { type: 'boolean', default: false },
        help: { type: 'boolean', default: false },
      },
    }).values
  } catch (error) {
    const [sentence = ''] = (error as Error).message.split('. ')
    return fail(sentence)
  }
}

function checkStore(text: string): string {
  if (/^(?:sqlite|temporary|sqlite:.+|postgres(?:ql)?:.+)$/.test(text)) return text
  return fail('--store must be sqlite, sqlite:PATH, postgres://… or temporary')
}

function wayNamed(name: string): Way {
  const way = ways.find((w) => w.name === name)
  return way ?? fail(`unknown name "${name}" in --ways (choose from ${ways.map((w) => w.name).join(', ')})`)
}

function count(name: string, text: string): number {
  if (!/^[1-9]\d{0,6}$/.test(text)) fail(`--${name} must be a whole number from 1 to 9999999, got "${text}"`)
  return Number(text)
}

function fail(message: string): never {
  process.stderr.write(`bank: ${message}: see --help\n`)
  process.exit(64)
}
