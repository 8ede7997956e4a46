import { isHoldfastError } from '../../core/errors/errors.ts'
import { examine, type Plan } from '../../maintenance/doctor/examine.ts'
import { type DoctorFinding, problem } from '../../maintenance/doctor/finding.ts'
import { judgePostgres } from '../../maintenance/doctor/judge-postgres.ts'
import { readPostgresFacts } from '../../maintenance/doctor/postgres-facts.ts'
import { parseAge } from '../age.ts'
import { type Command, EXIT, hasFlag, type Invocation, textValue } from '../command.ts'
import { describeCommandError } from '../describe-error.ts'
import { withEveryStore } from '../every-store.ts'
import { type OpenedStore, STORE_OPTIONS } from '../open-store.ts'
import { wholeNumber } from '../whole-number.ts'

/** The default lease duration of a relay. No other worker has a shorter default. */
const LEASE_MS = 5_000

export const doctorCommand: Command = {
  name: 'doctor',
  summary: 'check tables, permissions, clocks and settings, and find work that no process is handling',
  description: [
    'This command is read-only. Exits with 1 if it finds a problem.',
    "Connect with your application's database role, because privileges and timeouts depend on the role.",
  ].join('\n'),
  options: {
    ...STORE_OPTIONS,
    strict: { type: 'boolean', summary: 'also exit with 1 if there are warnings' },
    lease: {
      type: 'string',
      value: 'AGE',
      summary: 'the shortest `ttlMs` of your workers; default 5s',
    },
    'pool-size': {
      type: 'string',
      value: 'N',
      summary: 'the `max` of your pool, to compare with max_connections',
    },
    processes: { type: 'string', value: 'N', summary: 'the number of processes that open a pool; default 1' },
  },
  examples: [
    { line: 'holdfast doctor --store sqlite:shop.db', does: 'check an SQLite database' },
    {
      line: 'holdfast doctor --store postgres://app@db/shop --pool-size 10 --processes 8',
      does: 'check a server, and whether it allows enough connections for your deployment',
    },
    {
      line: 'holdfast doctor --strict --json',
      does: 'check before a deployment; the store comes from HOLDFAST_STORE',
    },
  ],

  async run(invocation) {
    const plan = readPlan(invocation)
    return withEveryStore(
      invocation,
      async (opened) => {
        const findings = await examine(opened, plan).catch((error: unknown) =>
          examinePermissions(opened, plan, error),
        )
        const bad = findings.filter(
          (f) => f.level === 'problem' || (hasFlag(invocation, 'strict') && f.level === 'warning'),
        )
        const exitCode = bad.length > 0 ? EXIT.problem : EXIT.ok
        return {
          exitCode,
          text: [opened.label, ...findings.flatMap(print), summary(findings)],
          data: { store: opened.label, ok: exitCode === EXIT.ok, findings },
        }
      },
      { anyVersion: true, isNamed: true },
    )
  },
}

/**
 * Reports missing permissions after the regular checks have failed with "permission denied". This works
 * because a role that cannot read Holdfast's tables can still read PostgreSQL's catalog.
 */
async function examinePermissions(
  { store }: OpenedStore,
  plan: Plan,
  error: unknown,
): Promise<DoctorFinding[]> {
  if (!isHoldfastError(error, 'STATEMENT_FAILED') || error.details.sqlState !== '42501') throw error
  return [
    problem(
      'permissions',
      describeCommandError(error).message,
      'grant them, and run doctor again for the other checks',
    ),
    ...judgePostgres(await readPostgresFacts(store), plan),
  ]
}

function readPlan(invocation: Invocation): Plan {
  const lease = textValue(invocation, 'lease')
  const poolSize = wholeNumber(invocation, 'pool-size', COUNT)
  const processes = wholeNumber(invocation, 'processes', COUNT) ?? 1
  return {
    leaseMs: lease === undefined ? LEASE_MS : parseAge('lease', lease),
    // Each process can open two connections in addition to its pool: one for LISTEN, and one for when the
    // pool is exhausted.
    poolConnections: poolSize === undefined ? undefined : (poolSize + 2) * processes,
  }
}

/** The range of --pool-size and --processes. The maximum exceeds the connection limit of any real server. */
const COUNT = { min: 1, max: 100_000 }

const LABELS = { ok: 'ok     ', note: 'note   ', warning: 'WARNING', problem: 'PROBLEM' } as const

function print({ level, found, advice }: DoctorFinding): string[] {
  return [`  ${LABELS[level]}  ${found}`, ...(advice === undefined ? [] : [`           ${advice}`])]
}

function summary(findings: readonly DoctorFinding[]): string {
  const count = (level: DoctorFinding['level'], one: string, many = `${one}s`): string => {
    const n = findings.filter((f) => f.level === level).length
    return `${n} ${n === 1 ? one : many}`
  }
  return (
    `${count('problem', 'problem')}, ${count('warning', 'warning')}, ${count('note', 'note')}, ` +
    `${count('ok', 'check passed', 'checks passed')}`
  )
}
