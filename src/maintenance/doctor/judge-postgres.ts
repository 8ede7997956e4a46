/** Evaluates the settings and state of a PostgreSQL server. Each check is a function without I/O. */
import { printAge } from '../../core/text/print-age.ts'
import { type DoctorFinding, note, ok, problem, warning } from './finding.ts'
import type { PostgresFacts, TableFacts } from './postgres-facts.ts'

interface PoolPlan {
  /** The shortest lease duration. The row locks of a frozen process must be released within this time. */
  readonly leaseMs: number
  /** How many connections all application processes can open in total. Undefined without --pool-size. */
  readonly poolConnections: number | undefined
}

const OLD_TRANSACTION_MS = 300_000
/** The age at which a prepared transaction counts as abandoned. A running coordinator needs only seconds. */
const OLD_OWN_PREPARED_MS = 60_000
const SHORT_STATEMENT_MS = 5_000
const HANDLER_MS = 30_000

export function judgePostgres(facts: PostgresFacts, plan: PoolPlan): DoctorFinding[] {
  return [
    version(facts),
    writable(facts),
    encoding(facts),
    durability(facts),
    judgeIsolation(facts),
    idleInTransaction(facts, plan),
    ...timeouts(facts),
    connections(facts, plan),
    oldTransactions(facts),
    ...vacuum(facts),
    ...facts.tables.flatMap(table),
    ...facts.forbiddenFunctions.map(forbiddenFunction),
    role(facts),
  ]
}

function version({ versionNumber }: PostgresFacts): DoctorFinding {
  const found = `PostgreSQL ${Math.floor(versionNumber / 10_000)}`
  if (versionNumber >= 130_000) return ok('version', found)
  return problem('version', found, 'Holdfast requires version 13 or later: upgrade the server')
}

function writable({ inRecovery, settings }: PostgresFacts): DoctorFinding {
  if (inRecovery) {
    return problem(
      'writable',
      'this server is a standby',
      'a standby does not accept writes: connect to the primary',
    )
  }
  if (settings.default_transaction_read_only === 'on') {
    return problem(
      'writable',
      'default_transaction_read_only is on',
      'all transactions of this role are read-only: turn the setting off for the role that Holdfast uses',
    )
  }
  return ok('writable', 'the server accepts writes')
}

function encoding({ settings }: PostgresFacts): DoctorFinding {
  const found = `the database is encoded in ${settings.server_encoding}`
  // SQL_ASCII stores the bytes of UTF-8 unchanged.
  if (/^(UTF8|SQL_ASCII)$/.test(String(settings.server_encoding))) return ok('encoding', found)
  return problem(
    'encoding',
    found,
    'work stalls if a payload or an error has a character outside this encoding: use a UTF8 database',
  )
}

function durability({ settings }: PostgresFacts): DoctorFinding {
  if (settings.fsync === 'off' || settings.full_page_writes === 'off') {
    const off = settings.fsync === 'off' ? 'fsync' : 'full_page_writes'
    return warning(
      'durability',
      `${off} is off`,
      'a power failure may corrupt the database, or lose commits whose messages were already sent: turn the setting on',
    )
  }
  const found = `synchronous_commit is ${settings.synchronous_commit}`
  if (settings.synchronous_commit === 'off') {
    return warning(
      'durability',
      found,
      'a server crash may lose recent commits whose messages were already sent: set it to "on" for the role that publishes',
    )
  }
  if (settings.synchronous_commit === 'local' && settings.synchronous_standby_names !== '') {
    return warning(
      'durability',
      `${found} although standbys are synchronous`,
      'a failover may lose recent commits whose messages were already sent: set synchronous_commit to "on"',
    )
  }
  return ok('durability', found)
}

function judgeIsolation({ settings }: PostgresFacts): DoctorFinding {
  const level = settings.default_transaction_isolation
  const found = `the default isolation level is ${level}`
  if (level === 'read committed') return ok('isolation', found)
  return note(
    'isolation',
    found,
    'more transactions will be aborted and retried; Holdfast itself needs only read committed',
  )
}

function idleInTransaction({ settings }: PostgresFacts, { leaseMs }: PoolPlan): DoctorFinding {
  const timeoutMs = Number(settings.idle_in_transaction_session_timeout)
  const found =
    timeoutMs === 0
      ? 'idle_in_transaction_session_timeout is off'
      : `idle_in_transaction_session_timeout is ${printAge(timeoutMs)}`
  if (timeoutMs > 0 && timeoutMs <= leaseMs) return ok('idle-in-transaction', found)
  return warning(
    'idle-in-transaction',
    found,
    'Holdfast limits the transactions that it begins, ' +
      'but a process that freezes inside one that your library has begun keeps its row locks. ' +
      `Set the timeout to the lease duration: alter role … set idle_in_transaction_session_timeout = '${leaseMs}ms'`,
  )
}

function timeouts({ settings }: PostgresFacts): DoctorFinding[] {
  return ['statement_timeout', 'transaction_timeout', 'idle_session_timeout'].flatMap((name) => {
    const ms = Number(settings[name] ?? 0)
    if (ms === 0) return []
    const check = name.replaceAll('_', '-')
    const found = `${name} is ${printAge(ms)}`
    if (name === 'transaction_timeout' && ms < HANDLER_MS)
      return [
        warning(
          check,
          found,
          'this timeout ends handlers before their default handlerTimeoutMs: raise it to 30s for this role',
        ),
      ]
    if (ms >= SHORT_STATEMENT_MS) return [ok(check, found)]
    return [
      warning(
        check,
        found,
        'this timeout may interrupt the batches of a busy worker: raise it for this role',
      ),
    ]
  })
}

function connections(facts: PostgresFacts, { poolConnections }: PoolPlan): DoctorFinding {
  const { settings } = facts
  const usable =
    Number(settings.max_connections) -
    Number(settings.superuser_reserved_connections ?? 0) -
    Number(settings.reserved_connections ?? 0)
  const found = `${facts.connections} of ${usable} connections are in use`
  if (poolConnections !== undefined && poolConnections > usable) {
    return problem(
      'connections',
      `${found}; your processes may open ${poolConnections} (the pool size plus two, per process)`,
      'under full load the server will reject connections: use smaller pools, raise max_connections, or add a pooling proxy',
    )
  }
  if (facts.connections > usable * 0.8) {
    return warning(
      'connections',
      found,
      'the server may soon reject new connections: use smaller pools, or raise max_connections',
    )
  }
  return ok(
    'connections',
    poolConnections === undefined
      ? found
      : `${found}; your processes may open ${poolConnections} (the pool size plus two, per process)`,
  )
}

function oldTransactions(facts: PostgresFacts): DoctorFinding {
  const seen = facts.maySeeOthers ? '' : ' (in the sessions visible to this role)'
  if ((facts.oldestOwnPreparedMs ?? 0) > OLD_OWN_PREPARED_MS) {
    return warning(
      'old-transactions',
      `a prepared transaction of a two-phase commit is ${printAge(facts.oldestOwnPreparedMs ?? 0)} old`,
      'the coordinator has abandoned the transaction, which still holds its locks: ' +
        'add twoPhase.recovery to the list of a worker, ' +
        'or run "holdfast two-phase recover"',
    )
  }
  if ((facts.oldestPreparedMs ?? 0) > OLD_TRANSACTION_MS) {
    return warning(
      'old-transactions',
      `a prepared transaction is ${printAge(facts.oldestPreparedMs ?? 0)} old`,
      'it holds its locks and blocks vacuum until you end it with COMMIT PREPARED or ROLLBACK PREPARED',
    )
  }
  const ageMs = facts.oldestTransactionMs ?? 0
  if (ageMs > OLD_TRANSACTION_MS) {
    return warning(
      'old-transactions',
      `a transaction is ${printAge(ageMs)} old${seen}`,
      'it keeps vacuum from removing dead rows, so busy tables grow: find the transaction in pg_stat_activity by xact_start',
    )
  }
  return ok('old-transactions', `no transaction is older than ${printAge(OLD_TRANSACTION_MS)}${seen}`)
}

function vacuum({ settings, tables }: PostgresFacts): DoctorFinding[] {
  if (settings.autovacuum === 'off') {
    return [
      warning(
        'autovacuum',
        'autovacuum is off',
        'the outbox and lease tables change constantly and will grow without limit: turn autovacuum on',
      ),
    ]
  }
  const bloated = tables.filter((t) => t.deadRows > 100_000 && t.deadRows > 10 * t.liveRows)
  if (bloated.length > 0) {
    const names = bloated.map((t) => `${t.name} (${t.deadRows} dead rows)`).join(', ')
    return [
      warning(
        'autovacuum',
        `vacuum does not keep up with ${names}`,
        'look for old transactions, and lower autovacuum_vacuum_scale_factor for these tables',
      ),
    ]
  }
  return [ok('autovacuum', 'autovacuum is on')]
}

function forbiddenFunction(name: string): DoctorFinding {
  return problem(
    `permissions-${name}`,
    `this role is not allowed to execute ${name}`,
    `grant execute on function ${name} to the role (see docs/reference/permissions.md)`,
  )
}

function table({
  name,
  unlogged,
  rowSecurity,
  autovacuumOff,
  missingPermissions,
}: TableFacts): DoctorFinding[] {
  const findings: DoctorFinding[] = []
  // Only "holdfast migrate" writes to the table of the schema version.
  const missing = name.endsWith('_schema')
    ? missingPermissions.filter((r) => r === 'select')
    : missingPermissions
  if (missing.length > 0) {
    findings.push(
      problem(
        `permissions-${name}`,
        `this role is not allowed to ${missing.join(', ')} on ${name}`,
        `grant ${missing.join(', ')} on ${name} to the role (see docs/reference/permissions.md)`,
      ),
    )
  }
  if (rowSecurity !== undefined) {
    const check = `row-security-${name}`
    const disable = `alter table ${rowSecurity.qualifiedName} disable row level security`
    findings.push(
      rowSecurity.hasPolicy
        ? warning(check, `${name} has a row-level security policy`, `unless it allows every row: ${disable}`)
        : problem(check, `row-level security hides all rows of ${name}`, `as its owner, run: ${disable}`),
    )
  }
  if (unlogged) {
    findings.push(
      problem(
        `unlogged-${name}`,
        `${name} is unlogged`,
        `a server crash empties the table: alter table ${name} set logged`,
      ),
    )
  }
  if (autovacuumOff) {
    findings.push(
      warning(
        `autovacuum-${name}`,
        `autovacuum is off for ${name}`,
        `the table will grow without limit: alter table ${name} reset (autovacuum_enabled)`,
      ),
    )
  }
  return findings
}

function role({ superuser, mayCreate }: PostgresFacts): DoctorFinding {
  if (superuser) {
    return note(
      'role',
      'this role is a superuser',
      'Holdfast does not need a superuser: docs/reference/permissions.md lists the required privileges',
    )
  }
  if (mayCreate) {
    return note(
      'role',
      'this role may create tables',
      'only "holdfast migrate" needs to create tables: docs/reference/permissions.md lists the required privileges',
    )
  }
  return ok('role', 'this role cannot create tables')
}
