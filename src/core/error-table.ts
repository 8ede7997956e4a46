/** What is known about a write when an error reaches the caller. */
export type Outcome = 'applied' | 'not-applied' | 'unknown'

export interface ErrorKind {
  /** An error can override it if the same code occurs before and after a write. */
  readonly outcome: Outcome
  /** Values in `details` may be names, numbers and times, but never the contents of rows or statement parameters. */
  readonly message: (details: never) => string
  readonly cause: string
  readonly remedy: string
  /** Background parts end with this error, because waiting cannot fix it. They retry after all others. */
  readonly permanent?: true
}

/** One field of a payload that does not fit. */
export interface PayloadIssue {
  /** For example `$.items[2].price`. `$` is the whole payload. */
  readonly path: string
  /** Never repeats the value. */
  readonly message: string
  /** The message of the schema library, which may quote the value. Logs and JSON leave it out. */
  readonly detail?: string
}

export type ConstraintKind = 'unique' | 'foreign-key' | 'check' | 'not-null' | 'exclusion'

interface LeaseDetails {
  readonly scope: string
  readonly name: string
  readonly epoch: bigint
  readonly reason: string
}

const general = {
  CONFIG_INVALID: {
    outcome: 'not-applied',
    message: (d: { readonly subject: string; readonly problems: readonly string[] }) =>
      `${d.subject}: ${d.problems.join('; ')}`,
    cause: 'Arguments or options cannot work. `problems` lists all of them.',
    remedy: 'Correct them. Nothing was done.',
    permanent: true,
  },
  UNSUPPORTED: {
    outcome: 'not-applied',
    message: (d: { readonly reason: string }) => d.reason,
    cause:
      'This database, driver or kind of transaction cannot do it. Also a row lock outside a transaction, and COMMIT or ROLLBACK as a statement.',
    remedy: 'The message names the alternative.',
    permanent: true,
  },
  PAYLOAD_INVALID: {
    outcome: 'not-applied',
    message: (d: { readonly subject: string; readonly issues: readonly PayloadIssue[] }) =>
      `${d.subject}: ${d.issues.map(({ path, message }) => (path === '$' ? message : `${path}: ${message}`)).join('; ')}`,
    cause:
      'A value does not fit. `issues` has the path and the type of each field, but never its value. The message of the schema library, which may quote the value, is in `issues[n].detail`; logs and JSON leave it out.',
    remedy: 'Correct the value.',
  },
} as const satisfies Record<string, ErrorKind>

const store = {
  SERIALIZATION_FAILURE: {
    outcome: 'not-applied',
    message: () => 'a concurrent transaction changed data that this one read or wrote; retry the transaction',
    cause:
      'A concurrent transaction changed data that this one read or wrote. Also a table that was altered under a prepared statement.',
    remedy: '`store.transaction` retries it. If the retries are used up, reduce contention or lock the rows.',
  },
  DEADLOCK: {
    outcome: 'not-applied',
    message: () =>
      'deadlock with another transaction; retry the transaction, or lock rows in the same order everywhere',
    cause: 'Transactions waited for each other in a circle.',
    remedy: '`store.transaction` retries it. Lock rows in the same order everywhere (`orderBy`).',
  },
  STORE_BUSY: {
    outcome: 'not-applied',
    message: (d: { readonly heldBy: 'another process' | 'another transaction'; readonly waitMs?: number }) =>
      `${d.heldBy} holds the SQLite file${d.waitMs === undefined ? '' : ` and did not release it within ${d.waitMs} ms`}`,
    cause: 'Another writer held the SQLite file for the whole `busyWaitMs`.',
    remedy: '`store.transaction` retries it. Make transactions shorter.',
  },
  ROW_LOCKED: {
    outcome: 'not-applied',
    message: (d: { readonly subject: string }) => `${d.subject} is locked by another transaction`,
    cause: '`nowait` met a locked row, or on SQLite a file that another writer holds.',
    remedy: 'Try later, or wait for the lock.',
  },
  LOCK_TIMEOUT: {
    outcome: 'not-applied',
    message: (d: { readonly subject: string; readonly waitMs?: number | undefined }) =>
      `${d.subject} was not granted within ${d.waitMs === undefined ? 'the lock timeout of the server' : `${d.waitMs} ms`}`,
    cause: '`waitMs` or a lock timeout of the server passed.',
    remedy: 'Try later, or wait longer.',
  },
  TRANSACTION_TIMEOUT: {
    outcome: 'not-applied',
    message: ({
      timeoutMs,
      waiting = 0,
    }: {
      readonly timeoutMs?: number | undefined
      readonly waiting?: number
    }) => {
      if (timeoutMs === undefined)
        return 'the database ended the statement because a timeout of the server passed'
      const text = `the transaction did not finish within ${timeoutMs} ms and was rolled back`
      if (waiting === 0) return text
      return `${text}; ${waiting} transactions waited for a connection: inside a transaction use its \`tx\` instead of the store, or enlarge the pool`
    },
    cause:
      '`timeoutMs` passed before COMMIT was sent (time spent waiting for a connection counts), or a statement timeout of the server passed.',
    remedy:
      'Raise the timeout, shorten the work, or enlarge the pool. Inside a transaction use its `tx` instead of the store.',
  },
  CONSTRAINT_VIOLATED: {
    outcome: 'not-applied',
    message: (d: { readonly kind: ConstraintKind; readonly constraint?: string | undefined }) =>
      `row violates ${d.kind} constraint${d.constraint === undefined ? '' : ` "${d.constraint}"`}`,
    cause: 'The row does not fit a constraint of the schema. `kind` and `constraint` name it.',
    remedy: 'Correct the row.',
  },
  STATEMENT_FAILED: {
    outcome: 'not-applied',
    message: (d: { readonly sqlState?: string | undefined; readonly hint?: string | undefined }) =>
      `the database rejected the statement${d.sqlState === undefined ? '' : ` (${d.sqlState})`}${d.hint === undefined ? '' : `: ${d.hint}`}`,
    cause:
      'The database rejected the statement. `sqlState` is the SQLSTATE or the SQLite result code. It is missing if a trigger or row security skipped a versioned update.',
    remedy: 'See `hint`, and `cause` for the error of the driver.',
  },
  STORE_UNAVAILABLE: {
    outcome: 'not-applied',
    message: (d: { readonly reason: string }) => d.reason,
    cause:
      'The store cannot be reached, the connection was lost before COMMIT was sent, the disk is full, or the login was rejected.',
    remedy: 'Check the server, then retry. Background parts retry by themselves.',
  },
  STORE_CLOSED: {
    outcome: 'not-applied',
    message: () => 'the store is closed',
    cause:
      '`store.close()` was called, or the `pg.Pool` was ended. Background parts that still run end with it.',
    remedy: 'Stop relays, consumers and runners before you close the store.',
    permanent: true,
  },
  COMMIT_UNKNOWN: {
    outcome: 'unknown',
    message: (d: { readonly transactionId: string; readonly witnessed: boolean; readonly atMs: number }) =>
      `no reply to COMMIT of transaction ${d.transactionId}; ${
        d.witnessed
          ? 'ask store.resolve(error)'
          : 'run it with { witness: true } to be able to ask for its outcome'
      }`,
    cause: 'The connection was lost after COMMIT was sent.',
    remedy: 'Call `store.resolve(error)` if the transaction ran with `witness: true`.',
  },
  WITNESS_EXPIRED: {
    outcome: 'unknown',
    message: (d: { readonly transactionId: string }) =>
      `the outcome of transaction ${d.transactionId} is no longer stored; check the rows that it would have written`,
    cause: '`store.resolve` was called later than half of `witnessWindowMs` after the loss.',
    remedy: 'Check the rows that the transaction would have written. Ask sooner.',
  },
  AFTER_COMMIT_FAILED: {
    outcome: 'applied',
    message: (d: { readonly result: unknown; readonly errors: readonly unknown[] }) =>
      `the transaction is committed, but ${d.errors.length} afterCommit hook(s) failed`,
    cause: 'An `afterCommit` hook threw. The transaction is committed; `result` is its return value.',
    remedy: 'Do not run the transaction again.',
  },
  TRANSACTION_STATE: {
    outcome: 'not-applied',
    message: (d: { readonly reason: string }) => d.reason,
    cause: 'A `tx` was used after its transaction had ended, or an outer one while a nested one was open.',
    remedy: 'Use the innermost `tx`, and await every call.',
  },
  TRANSACTION_ABORTED: {
    outcome: 'not-applied',
    message: () =>
      'an earlier statement failed, so the database rolled the transaction back; use tx.transaction() around a statement that may fail',
    cause:
      'The application caught the error of a statement or a versioned update, or the rollback of a nested transaction failed.',
    remedy: 'Put a statement that may fail into `tx.transaction()`.',
  },
  SCHEMA_REVISION: {
    outcome: 'not-applied',
    message: ({
      capability,
      found,
      needed,
    }: {
      readonly capability: string
      readonly found: number
      readonly needed: number
    }) => {
      if (found === 0) return `the tables of "${capability}" do not exist; run "holdfast migrate"`
      const revision = `the tables of "${capability}" have revision ${found}`
      if (found < needed) return `${revision}, but this version needs ${needed}; run "holdfast migrate"`
      return `${revision}, which this version (${needed}) cannot read; update holdfast`
    },
    cause: "Holdfast's tables do not exist, are too old, or are too new for this version.",
    remedy:
      'Run `holdfast migrate`, or update Holdfast. Background parts start to work as soon as the tables fit.',
  },
} as const satisfies Record<string, ErrorKind>

const versions = {
  VERSION_CONFLICT: {
    outcome: 'not-applied',
    message: (d: {
      readonly table: string
      readonly expected: bigint | string
      readonly actual: bigint | string | undefined
    }) =>
      d.actual === undefined
        ? `the row of "${d.table}" with version ${d.expected} is gone`
        : `the row of "${d.table}" has version ${d.actual}, not ${d.expected}`,
    cause: 'The row has another version (`expected`, `actual`), or it was deleted (`actual` is undefined).',
    remedy: 'Read the row and decide again, or use `mergeVersioned`.',
  },
  MERGE_CONFLICT: {
    outcome: 'not-applied',
    message: (d: { readonly columns: readonly string[] }) =>
      `both sides changed ${d.columns.map((column) => `"${column}"`).join(', ')}`,
    cause: 'Both sides changed the same `columns` to different values.',
    remedy: 'Ask the user, or pass `onConflict`.',
  },
  ROW_NOT_FOUND: {
    outcome: 'not-applied',
    message: (d: { readonly table: string }) => `no row of "${d.table}" has that key`,
    cause: 'The row that `mergeVersioned` should change does not exist.',
    remedy: 'Check the key, or insert the row.',
  },
} as const satisfies Record<string, ErrorKind>

const ownership = {
  LEASE_LOST: {
    outcome: 'not-applied',
    message: (d: LeaseDetails) =>
      `lease "${d.name}" of "${d.scope}" (epoch ${d.epoch}) is no longer held: ${d.reason}`,
    cause: 'The lease was released, taken over, or not renewed in time. This is the reason of its `signal`.',
    remedy: 'Stop the work that has not committed. The next holder continues.',
  },
  STALE_EPOCH: {
    outcome: 'not-applied',
    message: (d: {
      readonly subject: string
      readonly presented: bigint
      readonly current: bigint | undefined
    }) =>
      `${d.subject}: epoch ${d.presented} is stale, ${d.current === undefined ? 'the lease does not exist' : `the current one is ${d.current}`}`,
    cause: 'The lease or the effect has a newer epoch (`current`), so another holder has taken over.',
    remedy: 'Let the error end the transaction.',
  },
  STALE_FENCE: {
    outcome: 'not-applied',
    message: (d: {
      readonly resource: string
      readonly presented: bigint
      readonly current: bigint
      readonly redisKey?: string
    }) => {
      const problem =
        d.presented === d.current ? 'belongs to another holder' : `is stale; ${d.current} has been accepted`
      const remedy =
        d.redisKey === undefined ? 'see "holdfast fences reset"' : `delete the Redis key "${d.redisKey}"`
      return `fencing token ${d.presented} of "${d.resource}" ${problem} (if new holders are refused too, ${remedy})`
    },
    cause: 'The resource has accepted a newer token, or the same token from another holder.',
    remedy:
      'Let the error end the transaction. If new holders are refused too, the accepted token is too high: run `holdfast fences reset RESOURCE`, or delete `redisKey` for a guard in Redis.',
  },
  FENCING_TOKEN_INVALID: {
    outcome: 'not-applied',
    message: (d: { readonly status: 400 | 428; readonly reason: string }) => d.reason,
    cause:
      'A request has no `Fencing-Token` header (`status` 428), or one that cannot be read or belongs to another resource (400).',
    remedy: 'Send `fencingHeader(lock)`.',
  },
} as const satisfies Record<string, ErrorKind>

const locks = {
  LOCK_NOT_ACQUIRED: {
    outcome: 'not-applied',
    message: (d: { readonly name: string; readonly waitMs: number }) =>
      `lock "${d.name}" was not free within ${d.waitMs} ms`,
    cause: 'The lock was not free within `waitMs`. The caller has left the queue.',
    remedy: 'Retry later, or wait longer.',
  },
  LOCK_QUEUE_FULL: {
    outcome: 'not-applied',
    message: (d: { readonly name: string; readonly entriesMax: number }) =>
      `lock "${d.name}" has reached its limit of ${d.entriesMax} holders and waiters; spread the work over several names`,
    cause: 'The lock has 1,000 holders and waiters.',
    remedy: 'Spread the work over several names.',
  },
  LOCK_LOST: {
    outcome: 'not-applied',
    message: (d: { readonly name: string; readonly token: bigint; readonly reason: string }) =>
      `lock "${d.name}" (token ${d.token}) is no longer held: ${d.reason}`,
    cause:
      'The lock was released, released by force, or not renewed in time. This is the reason of its `signal`.',
    remedy: 'Stop the work that has not committed.',
  },
  LOCK_ENGINE_UNAVAILABLE: {
    outcome: 'unknown',
    message: (d: {
      readonly action: 'acquire' | 'renew' | 'release' | 'show' | 'list'
      readonly name?: string
    }) =>
      `could not ${d.action} ${d.name === undefined ? 'locks' : `lock "${d.name}"`}: the engine is unavailable`,
    cause:
      'The engine did not reply, or reported a temporary error. The outcome is `not-applied` if the call only reads, or if the request was withdrawn.',
    remedy: 'Retry. If the outcome is `unknown`, the lock may remain held until its `ttlMs` has passed.',
  },
  LOCK_ENGINE_UNUSABLE: {
    outcome: 'not-applied',
    message: (d: { readonly engine: string; readonly reason: string; readonly remedy: string }) =>
      `cannot use ${d.engine}: ${d.reason}; ${d.remedy}`,
    cause:
      'Redis, etcd or ZooKeeper reported an error that a retry cannot fix, such as a refused login or a missing permission. The outcome is `unknown` if the client was closed.',
    remedy:
      'Fix the cause before you retry. An entry that could not be removed expires with its lease or session.',
  },
} as const satisfies Record<string, ErrorKind>

const messages = {
  MESSAGE_INVALID: {
    outcome: 'not-applied',
    message: (d: { readonly reason: string }) => d.reason,
    cause:
      'A message is not valid JSON, does not fit the schema of its topic, or a handler threw this error.',
    remedy: 'The message becomes a dead letter without further attempts. Correct the producer or the schema.',
  },
  DRAIN_TIMEOUT: {
    outcome: 'not-applied',
    message: (d: { readonly deadlineMs: number; readonly state: string }) =>
      `the consumer was not idle within ${d.deadlineMs} ms: ${d.state}`,
    cause:
      '`drainUntilIdle` reached its deadline while messages were still in flight. The consumer continues.',
    remedy: 'The message names the remaining work.',
  },
  RELAY_STOPPED: {
    outcome: 'unknown',
    message: () => 'the relay was stopped; messages that the broker has not confirmed stay in the outbox',
    cause:
      'The relay was stopped while it published. This is the reason of the signal that the broker receives.',
    remedy: 'None. The messages are sent again.',
  },
  BROKER_CLOSED: {
    outcome: 'not-applied',
    message: (d: { broker: string }) => `broker ${d.broker} is closed`,
    cause: '`broker.close()` was called. Relays and consumers that still use it end.',
    remedy: 'Stop relays and consumers before you close the broker.',
    permanent: true,
  },
  BROKER_UNAVAILABLE: {
    outcome: 'not-applied',
    message: (d: { readonly broker: string; readonly reason?: string | undefined }) =>
      `could not reach broker ${d.broker}${d.reason === undefined ? '' : `: ${d.reason}`}`,
    cause: 'The broker cannot be reached. Nothing was sent.',
    remedy: 'Check the address and the broker. The relay retries by itself.',
  },
  MESSAGE_REFUSED: {
    outcome: 'not-applied',
    message: (d: { readonly broker: string; readonly reason: string }) =>
      `broker ${d.broker} rejected the message: ${d.reason}`,
    cause: 'The broker will never accept the message as it is, for example because it is too large.',
    remedy: 'Make the message smaller, or declare its queue.',
  },
  HANDLER_TIMEOUT: {
    outcome: 'unknown',
    message: (d: { readonly timeoutMs: number }) =>
      `the function of the direct broker did not finish within ${d.timeoutMs} ms`,
    cause: 'An asynchronous call took longer than `timeoutMs`. It may still be running.',
    remedy:
      'Give the calls in your function a time limit, or pass them the `signal`. The message is retried after the call has ended.',
  },
  MESSAGE_NOT_SENT: {
    outcome: 'not-applied',
    message: () => 'not sent, because an earlier message of the same key was not stored',
    cause: 'An earlier message of the same key was not stored.',
    remedy: 'None. The message is sent after the earlier one.',
  },
} as const satisfies Record<string, ErrorKind>

const race = {
  RACE_FOUND: {
    outcome: 'unknown',
    message: (d: { readonly text: string; readonly report: object }) => d.text,
    cause: '`assertSerializable` found a race. `report` has all of it, rows included.',
    remedy: 'The message is the report, with what removes the race.',
  },
  RACE_UNTESTED: {
    outcome: 'unknown',
    message: (d: { readonly text: string; readonly report: object }) => d.text,
    cause:
      '`assertSerializable` found no race, but a task fails in every order, never reached the database, or used a connection that the search does not control.',
    remedy: 'The notes of the report say what was not tested.',
  },
  RACE_UNCONTROLLED_AWAIT: {
    outcome: 'unknown',
    message: (d: { readonly reason: string }) => d.reason,
    cause:
      'A task waits for something that the search does not control, such as a network call, or does not end. The `cause` has the stack where it began.',
    remedy: 'Replace the call inside the task.',
  },
  RACE_SPINNING: {
    outcome: 'unknown',
    message: (d: { readonly reason: string }) => d.reason,
    cause:
      'JavaScript of a task, of `setup` or of the file has not returned to the event loop for `spinMs`. The message names the task.',
    remedy: 'Correct the loop, or set a larger `spinMs`.',
  },
  HUNT_FAILED: {
    outcome: 'unknown',
    message: (d: { readonly reason: string }) => d.reason,
    cause:
      '`holdfast hunt`, or a race file that it wrote, could not run the command, repeat a request, or restore the database.',
    remedy:
      'The message names the cause. If it names a backup, that file has the rows from before the search.',
  },
  RACE_SETUP_FAILED: {
    outcome: 'unknown',
    message: (d: { readonly race: string; readonly reason: string }) =>
      `setup of race "${d.race}" failed: ${d.reason}`,
    cause: '`setup` threw, so no schedule was run. The `cause` is its error.',
    remedy: 'Correct it.',
  },
  RACE_SCHEDULE_DIVERGED: {
    outcome: 'unknown',
    message: (d: { readonly step: number; readonly reason: string }) =>
      d.step === 0 ? d.reason : `the replay diverged at step ${d.step}: ${d.reason}`,
    cause:
      'A replay, or the same serial order run twice, took another course. `step` is 0 if it ended with other rows or values.',
    remedy: 'Find out what in the task or in `setup` is not deterministic. The message names what differs.',
  },
  RACE_BUSY: {
    outcome: 'not-applied',
    message: (d: { readonly reason: string }) => d.reason,
    cause: 'Another search used this process, or the same database, for longer than `seconds`.',
    remedy: 'Run the searches one after the other, or give each test process a database.',
  },
  RACE_CLONE_FAILED: {
    outcome: 'not-applied',
    message: (d: { readonly reason: string }) => d.reason,
    cause:
      'With `workers`: a worker gets no database of its own, because a right is missing, other sessions use the database, or it is in memory. Or the file connects to another one.',
    remedy: 'The message says what is missing. Or leave `workers` out.',
  },
  RACE_MODULE_UNLOADABLE: {
    outcome: 'not-applied',
    message: (d: { readonly reason: string }) => d.reason,
    cause:
      'A thread (SQLite) or process (`workers`) of the search cannot load the race from the file that `module` names, such as a test file that needs its runner.',
    remedy: 'Export the race as default from a file of its own, and import that in the test.',
  },
  RACE_WORKER_LOST: {
    outcome: 'unknown',
    message: (d: { readonly reason: string }) => d.reason,
    cause:
      'With `workers`: a process of the search ended before it had answered, so its schedules are missing.',
    remedy: 'Run it again, with fewer workers if memory was short.',
  },
  RACE_SPEC_MALFORMED: {
    outcome: 'not-applied',
    message: (d: { readonly reason: string }) => d.reason,
    cause:
      "A file for `race --spec` is not in PostgreSQL's isolation test language, or names a step that does not exist.",
    remedy: 'The message has the line or the name.',
  },
  RACE_SPEC_FAILED: {
    outcome: 'unknown',
    message: (d: { readonly reason: string }) => d.reason,
    cause: 'A run of a spec was given up: a setup failed, a connection was lost, or a step did not end.',
    remedy: 'The output until then shows how far it came.',
  },
} as const satisfies Record<string, ErrorKind>

/** The stored form of an error in the journal of a saga. */
export interface ErrorRecord {
  readonly name: string
  readonly message: string
  readonly code?: string
  readonly reason?: string
  readonly outcome?: Outcome
}

const ids = {
  ID_STATE_INVALID: {
    outcome: 'not-applied',
    message: (d: { readonly kind: 'file' | 'key'; readonly path: string; readonly problem: string }) =>
      `id state ${d.kind} ${JSON.stringify(d.path)}: ${d.problem}`,
    cause:
      'A state file is damaged, is behind the reserved numbers, is a link, or cannot be written. Also a key in Redis or etcd that does not hold a number.',
    remedy: 'Repair the file or key in `path` as the message describes. Never empty it.',
  },
  ID_COUNTER_UNAVAILABLE: {
    outcome: 'not-applied',
    message: (d: { readonly server: string; readonly reason: string }) =>
      `could not reserve a block of ids in ${d.server} (${d.reason})`,
    cause: 'A request to Redis or etcd failed. A block may have been reserved; it stays unused.',
    remedy: 'Check the server and retry.',
  },
  ID_IN_USE: {
    outcome: 'not-applied',
    message: (d: { readonly reason: string }) => d.reason,
    cause:
      'Another running generator owns the file, all instance numbers are leased, or too many generators compete for one etcd key.',
    remedy: 'Use one file and one instance number per generator, or raise `count` or `blockSize`.',
  },
  ID_EXHAUSTED: {
    outcome: 'not-applied',
    message: (d: { readonly first: number; readonly count: number }) =>
      `the sequence numbers of this instance are used up: ${d.count} from ${d.first} on do not fit below 2^48`,
    cause: 'The 2^48 sequence numbers of an instance are used up.',
    remedy: 'Continue with another instance number.',
  },
  IDS_STOPPED: {
    outcome: 'not-applied',
    message: (d: { readonly reason: string }) => d.reason,
    cause: 'The generator was closed, or it lost the lease on its instance number.',
    remedy: 'Create a new generator.',
  },
} as const satisfies Record<string, ErrorKind>

const replicas = {
  REPLICA_STALE_CONTEXT: {
    outcome: 'not-applied',
    message: (d: { readonly collection: string }) =>
      `the record of "${d.collection}" was changed or deleted since it was read; read it again`,
    cause: 'The record was changed or deleted after the writer read it. Over HTTP: 412.',
    remedy: 'Read the record again, and write with the new context.',
  },
  REPLICA_BEHIND: {
    outcome: 'not-applied',
    message: (d: { readonly collection: string; readonly replica: string }) =>
      `replica "${d.replica}" has not received the version of a record of "${d.collection}" that the caller has seen; retry later`,
    cause: 'The caller has seen a version that has not reached this replica. Over HTTP: 503.',
    remedy: 'Retry later, or use the replica that returned the context.',
  },
  REPLICA_SIBLINGS: {
    outcome: 'not-applied',
    message: (d: { readonly collection: string; readonly siblings: number }) =>
      `a record of "${d.collection}" has ${d.siblings} concurrent versions; read it and write with that context`,
    cause:
      'The record has `siblingsMax` concurrent versions, and the write would add another. Over HTTP: 409.',
    remedy: 'Read the record, and write with that context.',
  },
  REPLICA_MERGE_FAILED: {
    outcome: 'not-applied',
    message: () => 'the merge function of the collection threw; the versions are unchanged',
    cause: 'Your merge function threw while a record was read. The versions are unchanged.',
    remedy: 'Correct the function. Its error is the `cause`.',
  },
  REPLICA_NOT_CONFIRMED: {
    outcome: 'unknown',
    message: (d: {
      readonly members: readonly string[]
      readonly wanted: number
      readonly waitedMs: number
    }) =>
      `${d.members.length} of ${d.wanted} members are known to have the write after ${d.waitedMs} ms (${d.members.join(', ')}); it may still reach the others`,
    cause: 'Too few members are known to have the write. `members` lists them. The write is not undone.',
    remedy: 'Call `confirmed` again, or read the record at the other members.',
  },
  REPLICA_PEER_UNAVAILABLE: {
    outcome: 'not-applied',
    message: (d: { readonly peer: string }) => `could not pull from peer "${d.peer}"`,
    cause: 'A request to a peer failed, or another replica responded at its address.',
    remedy: 'Check the peer and its link. A running replica retries the pull.',
  },
} as const satisfies Record<string, ErrorKind>

const histories = {
  HISTORY_MALFORMED: {
    outcome: 'not-applied',
    message: (d: { readonly line: number; readonly unit: string; readonly problem: string }) =>
      `malformed history, ${d.unit} ${d.line}: ${d.problem}`,
    cause: 'A history cannot be parsed. `line` and `problem` show the place and the reason.',
    remedy: 'Correct the line, or specify the format with `--format`.',
  },
  HISTORY_OPERATION: {
    outcome: 'not-applied',
    message: (d: {
      readonly line: number
      readonly operation: string
      readonly model: string
      readonly known: readonly string[]
    }) =>
      `line ${d.line}: the model ${d.model} has no operation "${d.operation}" (it has ${d.known.join(', ')}); choose another model with --model`,
    cause: 'The history contains an operation that the model does not define.',
    remedy: 'Choose another model.',
  },
} satisfies Record<string, ErrorKind>

const causality = {
  CLOCK_DRIFT: {
    outcome: 'not-applied',
    message: (d: { readonly replica: string; readonly aheadMs: number; readonly driftMaxMs: number }) =>
      `the stamp of ${JSON.stringify(d.replica)} is ${d.aheadMs} ms ahead of this clock, but only ${d.driftMaxMs} ms are allowed; compare the clocks of both machines`,
    cause: 'A stamp of another replica is more than `driftMaxMs` ahead of this clock.',
    remedy: 'Correct the wrong clock. If it was ahead, write the record again at that replica.',
  },
} as const satisfies Record<string, ErrorKind>

const sagas = {
  SAGA_FAILED: {
    outcome: 'not-applied',
    message: (d: { readonly sagaId: string; readonly error: ErrorRecord }) =>
      `saga "${d.sagaId}" failed and was undone: ${d.error.message}`,
    cause: 'The code of the saga threw `error`, and its calls were compensated.',
    remedy: 'Fix the cause, and start the saga with another id.',
  },
  SAGA_CANCELLED: {
    outcome: 'not-applied',
    message: (d: { readonly sagaId: string; readonly reason: string }) =>
      d.reason.startsWith('saga "') ? d.reason : `saga "${d.sagaId}": ${d.reason}`,
    cause: 'The saga was cancelled, or its time expired.',
    remedy: 'None. Its calls are compensated.',
  },
  SAGA_STUCK: {
    outcome: 'unknown',
    message: (d: { readonly sagaId: string; readonly reason: string }) =>
      `saga "${d.sagaId}" is stuck: ${d.reason}; see "holdfast sagas show"`,
    cause: 'The saga can neither complete nor compensate by itself.',
    remedy: 'Fix the cause, then run `holdfast sagas retry`.',
  },
  SAGA_NOT_FOUND: {
    outcome: 'not-applied',
    message: (d: { readonly sagaId: string }) => `there is no saga "${d.sagaId}"`,
    cause: 'The saga was never started, its start has not committed, or it was deleted.',
    remedy: 'Check the id and the store.',
  },
  SAGA_ID_TAKEN: {
    outcome: 'not-applied',
    message: (d: { readonly sagaId: string; readonly reason: string }) =>
      `saga id "${d.sagaId}" is taken: ${d.reason}`,
    cause: 'Another saga, or one with another input, has this id.',
    remedy: 'Use another id.',
  },
  SAGA_STATE: {
    outcome: 'not-applied',
    message: (d: { readonly reason: string }) => d.reason,
    cause: 'The state of the saga does not allow the command.',
    remedy: 'See `holdfast sagas show`.',
  },
  SAGA_CHANGED: {
    outcome: 'not-applied',
    message: (d: {
      readonly sagaId: string
      readonly place: string
      readonly recorded: string
      readonly called: string
    }) =>
      `the code of saga "${d.sagaId}" has changed under it at ${d.place}:\n- journal: ${d.recorded}\n+ code:    ${d.called}`,
    cause: 'The code does not make the calls that the journal has. The saga is stuck.',
    remedy: 'Deploy the old code, or use `s.patched`.',
  },
  SAGA_TOO_LONG: {
    outcome: 'not-applied',
    message: (d: { readonly callsMax: number }) =>
      `it has reached the limit of ${d.callsMax} calls; divide its work among child sagas`,
    cause: 'The saga has made too many calls. It is stuck.',
    remedy: 'Run `holdfast sagas force-undo`, and divide the work among children.',
  },
  SAGA_STEP_FAILED: {
    outcome: 'unknown',
    message: (d: { readonly step: string; readonly error: ErrorRecord }) =>
      `step "${d.step}" failed: ${d.error.message}`,
    cause:
      'A call failed permanently with `error`. The outcome is `not-applied` if no attempt had an effect.',
    remedy: 'Catch it in the code of the saga, or let the saga compensate.',
  },
  PIVOT_PASSED: {
    outcome: 'not-applied',
    message: (d: { readonly step: string }) =>
      `"${d.step}" was called on a handle from before the pivot; use the one that s.pivot returned`,
    cause: 'The code used the context from before the pivot.',
    remedy: 'Use the context that `s.pivot` returned.',
  },
  STEP_TIMEOUT: {
    outcome: 'unknown',
    message: (d: { readonly subject: string; readonly timeoutMs: number }) =>
      `${d.subject} gave no answer within ${d.timeoutMs} ms`,
    cause: 'An attempt took longer than `timeoutMs`.',
    remedy: 'None. The runner retries the step.',
  },
  WAIT_TIMEOUT: {
    outcome: 'not-applied',
    message: (d: { readonly subject: string; readonly timeoutMs: number }) =>
      `${d.subject} did not come within ${d.timeoutMs} ms`,
    cause: 'A signal or a reply did not arrive in time.',
    remedy: 'Catch it in the code of the saga, or let the saga compensate.',
  },
} as const satisfies Record<string, ErrorKind>

const participants = {
  STEP_REFUSED: {
    outcome: 'not-applied',
    message: (d: {
      /** A machine-readable word, such as `no_money`. */
      readonly reason: string
      /** Replaces the default message. */
      readonly message?: string | undefined
      /** A small JSON object for the caller. */
      readonly details?: Readonly<Record<string, unknown>> | undefined
      /** Set by the barrier if it repeats a stored refusal. */
      readonly repeated?: boolean | undefined
    }) => d.message ?? `the step was refused: ${d.reason}`,
    cause: 'The application refused the step for a business `reason`, such as `sold_out`.',
    remedy: 'Do not retry. A saga compensates its completed steps.',
  },
  STEP_UNDONE: {
    outcome: 'not-applied',
    message: (d: { readonly subject: string }) => `${d.subject}: the step was already undone or cancelled`,
    cause: 'A `do`, `try` or `confirm` arrived after the `undo` or `cancel` of its step.',
    remedy: 'None. The call is too late and must not run.',
  },
  STEP_CONFIRMED: {
    outcome: 'not-applied',
    message: (d: { readonly subject: string }) => `${d.subject}: the step was already confirmed`,
    cause: 'A `cancel` arrived after the `confirm` of its step.',
    remedy: 'Send either `confirm` or `cancel`, never both.',
  },
  STEP_NOT_TRIED: {
    outcome: 'not-applied',
    message: (d: { readonly subject: string }) => `${d.subject}: no successful "try" is recorded`,
    cause: 'A `confirm` arrived, but the `try` of its step never arrived, was refused, or has been pruned.',
    remedy: 'Send `try` first, or increase `windowMs`.',
  },
  STEP_INVALID: {
    outcome: 'not-applied',
    message: (d: {
      readonly reason: string
      readonly status?: number
      readonly issues?: readonly PayloadIssue[]
    }) => d.reason,
    cause: 'The request is malformed, or names an unknown step or phase. `status` is the HTTP status.',
    remedy: 'Correct the caller. A retry does not help.',
  },
  STEP_UNANSWERED: {
    outcome: 'unknown',
    message: (d: {
      readonly subject: string
      readonly reason: string
      /** The participant is unreachable or overloaded. A saga then waits without counting the attempt. */
      readonly isUnavailable: boolean
      readonly status?: number
      readonly retryAfterMs?: number | undefined
    }) => `${d.subject}: ${d.reason}`,
    cause:
      'The participant did not respond, or reported a failure such as a 5xx `status`. The outcome is `not-applied` if the request was never sent.',
    remedy: 'Wait for `retryAfterMs` if it is set. Then retry with the same saga, step and phase.',
  },
  STEP_ANSWER_INVALID: {
    outcome: 'applied',
    message: (d: { readonly subject: string; readonly reason: string }) =>
      `${d.subject}: the response is invalid: ${d.reason}`,
    cause: 'The step ran, but the response is not valid JSON or does not match `schema`.',
    remedy: 'Correct the participant or the schema.',
  },
} as const satisfies Record<string, ErrorKind>

const ABORT_REASONS = {
  recovery: 'recovery decided to abort before the coordinator could commit',
  late: 'the deadline for the commit decision had passed',
  lost: 'the connection to the decision log was lost before the commit decision was stored',
} as const

const twoPhase = {
  TWO_PHASE_ABORTED: {
    outcome: 'not-applied',
    message: (d: { readonly id: string; readonly reason: keyof typeof ABORT_REASONS }) =>
      `two-phase transaction ${d.id} was aborted: ${ABORT_REASONS[d.reason]}`,
    cause:
      'The commit decision was not stored. `reason` is `recovery` (recovery aborted first), `late` (the deadline passed) or `lost` (the connection to the log was lost).',
    remedy: 'Retry the transaction. If recovery aborts healthy transactions, increase `inDoubtMs`.',
  },
  TWO_PHASE_IN_DOUBT: {
    outcome: 'unknown',
    message: (d: { readonly id: string }) =>
      `the outcome of two-phase transaction ${d.id} is unknown; recovery finishes it when the decision log is reachable again`,
    cause: 'The decision log became unreachable while the decision was being written.',
    remedy: 'Wait for recovery. `holdfast two-phase show ID` shows the decision.',
  },
  TWO_PHASE_SETUP: {
    outcome: 'not-applied',
    message: (d: { readonly problems: readonly string[] }) => d.problems.join('; '),
    cause: 'The configuration of a store does not allow two-phase commit.',
    remedy: 'Each entry of `problems` names the setting to change.',
  },
} as const satisfies Record<string, ErrorKind>

const thrift = {
  THRIFT_MALFORMED: {
    outcome: 'not-applied',
    message: (d: { reason: string }) => `cannot read the Thrift message: ${d.reason}`,
    cause: 'A message is too large, or does not follow `holdfast.thrift`.',
    remedy: 'Use the framed transport and the binary protocol, and send less than `limitBytes`.',
  },
  UNAUTHORIZED: {
    outcome: 'not-applied',
    message: () => 'the token is missing or wrong',
    cause: 'A Thrift client did not present the token of the server.',
    remedy: 'Pass the token to the client, which calls `authenticate` on each connection.',
  },
  SERVER_UNAVAILABLE: {
    outcome: 'unknown',
    message: (d: { reason: string }) => `the server could not complete the call: ${d.reason}`,
    cause: 'The Thrift server is stopping, has reached a limit or did not reply in time.',
    remedy: 'Retry. Use the same id for a saga or a signal.',
  },
  SERVER_FAILED: {
    outcome: 'unknown',
    message: () => 'the call failed; the log of the server has the cause',
    cause: 'The Thrift server met an error that it does not show to clients.',
    remedy: 'Read the log of the server.',
  },
} satisfies Record<string, ErrorKind>

/** All codes by section of `docs/reference/errors.md`, which `npm run errors-page` generates. */
export const ERROR_SECTIONS = {
  General: general,
  Race: race,
  Store: store,
  'Versioned updates': versions,
  'Leases, effects, fences': ownership,
  Locks: locks,
  'Outbox, inbox, brokers': messages,
  Ids: ids,
  Replicas: replicas,
  Histories: histories,
  'Values that merge': causality,
  Sagas: sagas,
  Participants: participants,
  'Two-phase commit': twoPhase,
  Thrift: thrift,
} as const

export const ERRORS = {
  ...general,
  ...race,
  ...store,
  ...versions,
  ...ownership,
  ...locks,
  ...messages,
  ...ids,
  ...replicas,
  ...histories,
  ...causality,
  ...sagas,
  ...participants,
  ...twoPhase,
  ...thrift,
} as const

export type ErrorCode = keyof typeof ERRORS
export type ErrorDetails<Code extends ErrorCode> = (typeof ERRORS)[Code] extends {
  readonly message: (details: infer Details) => string
}
  ? unknown extends Details
    ? undefined
    : Details
  : never
