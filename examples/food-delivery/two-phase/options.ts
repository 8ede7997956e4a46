import { Arguments, COMMON_OPTIONS, type CommonOptions } from '../arguments.ts'

export interface TwoPhaseDemoOptions extends CommonOptions<'decision'> {
  readonly postgresUrl: string | undefined
}

export const HELP = `npm start -- --flow two-phase: update money and stock in two databases with two-phase commit

Usage: npm start -- --flow two-phase [options]

Two coordinator processes place orders. Each order charges an account in one PostgreSQL database and reserves
portions in another. The coordinators are killed at random times and at failpoints between the commit steps.
An audit then compares the databases.

  --orders N         number of orders (default 1000)
  --seed N           random seed for the orders and the kills (default 1)
  --faults LEVEL     how often coordinators are killed: none, default or heavy
  --store URL        use two temporary databases on postgres://…, which needs max_prepared_transactions > 0
                     (default: start a temporary server)
  --only MODE        run only "holdfast" or only "naive" (two separate commits)
  --without decision prepare and commit both transactions without recording the commit decision
  --json             print one JSON object on standard output
  --verbose          show details, examples of anomalies, and stack traces
  --help             show this text

Exit codes: 0 expected result, 1 unexpected result or error, 64 invalid usage, 130 interrupted.
The Holdfast run is expected to have no anomalies. In a comparison with faults, the naive run must have some.
`

const OPTIONS = { ...COMMON_OPTIONS, store: { type: 'string' } } as const

/** @throws UsageError */
export function readTwoPhaseOptions(argv: readonly string[]): TwoPhaseDemoOptions {
  const given = new Arguments(argv, OPTIONS, 'npm start -- --flow two-phase --help')
  return {
    ...given.common({ orders: 1000, faults: 'default', mechanisms: ['decision'] }),
    postgresUrl: given.postgresUrl('store', 'a temporary server'),
  }
}
