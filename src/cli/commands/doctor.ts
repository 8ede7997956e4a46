import { readUnattended } from '../../admin/queries/unattended.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { findSchemaVersion } from '../../store/transaction/schema-check.ts'
import { parseAge } from '../age.ts'
import { type Command, EXIT, hasFlag, type Invocation, textValue } from '../command.ts'
import { describeCommandError } from '../describe-error.ts'
import { judgeClock, measureClock } from '../doctor/clock-difference.ts'
import type { DoctorFinding } from '../doctor/finding.ts'
import { note, problem } from '../doctor/finding.ts'
import { findFutureRows } from '../doctor/future-rows.ts'
import { judgeFileSeal, judgeIdentity, judgePlacement } from '../doctor/judge-placement.ts'
import { judgePostgres } from '../doctor/judge-postgres.ts'
import { judgeSchema } from '../doctor/judge-schema.ts'
import { readPostgresFacts } from '../doctor/postgres-facts.ts'
import { judgeProxy, readProxyFacts } from '../doctor/proxy.ts'
import { judgeReplicaSums } from '../doctor/replica-sums.ts'
import { judgeSequences } from '../doctor/sequences.ts'
import { judgeSqlite, readSqliteFacts } from '../doctor/sqlite-findings.ts'
import { judgeUnattended } from '../doctor/unattended.ts'
import { judgeWork, readWorkFacts } from '../doctor/work.ts'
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

async function examine(opened: OpenedStore, plan: Plan): Promise<DoctorFinding[]> {
  const { store } = opened
  // Query the store before the raw pool, because the store has clearer errors for a failed connection.
  const schema = [...(await judgeSchema(store)), ...(await judgeIdentity(opened))]
  // The other checks read columns that older tables may lack.
  if ((await findSchemaVersion(store)).state === 'older') return schema
  const clock = [judgeClock(await measureClock(store)), ...(await findFutureRows(store))]
  const unattended = judgeUnattended(await readUnattended(store))
  const work = judgeWork(await readWorkFacts(store))
  const sums = await judgeReplicaSums(store)
  if (opened.kind === 'sqlite') {
    return [
      ...schema,
      ...clock,
      ...unattended,
      ...work,
      ...sums,
      ...(await judgeFileSeal(opened)),
      ...judgeSqlite(await readSqliteFacts(store, opened.path)),
    ]
  }
  const proxy =
    opened.pool === undefined
      ? note(
          'proxy',
          'a proxy cannot be detected through the database library',
          'pass --store to check for one',
        )
      : judgeProxy(await readProxyFacts(opened.pool))
  const facts = await readPostgresFacts(store)
  return [
    ...schema,
    ...clock,
    ...unattended,
    ...work,
    ...sums,
    ...(await judgePlacement(opened)),
    ...(await judgeSequences(store)),
    proxy,
    ...judgePostgres(facts, plan),
  ]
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

interface Plan {
  readonly leaseMs: number
  readonly poolConnections: number | undefined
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
