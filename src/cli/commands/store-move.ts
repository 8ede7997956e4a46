import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { Rejection } from '../../core/errors/rejection.ts'
import { withoutLogins } from '../../core/text/secrets.ts'
import { type MoveRequest, StoreMove, TRANSFER_MODES } from '../../maintenance/move/move-store.ts'
import { type Address, printAddress, urlOf } from '../../shards/citus-catalog.ts'
import { translatePostgresError } from '../../store/postgres/postgres-errors.ts'
import { KEEPALIVE_DELAY_MS } from '../../store/postgres/postgres-sockets.ts'
import { CliError, usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation, type Report, textValue } from '../command.ts'
import { CONFIG_OPTION, withConfig } from '../config.ts'
import { describeCommandError } from '../describe-error.ts'
import { loadDriver } from '../load-driver.ts'
import { configFile, openStoreAt, storeAddress, withApplicationAddress } from '../open-store.ts'
import { Progress } from '../progress.ts'

/** @experimental Its options and output may change in any release. */
export const moveCommand: Command = {
  name: 'store move',
  summary: 'move a store and its shards to another Citus worker',
  description: [
    'Needs pg_dump and pg_restore, and a role that owns the store and the distributed tables. ' +
      "Work for the store's keys waits while its tables are copied. Running processes switch over without a restart.",
    "If the command is interrupted, run it again. To cancel the move, run it with the store's original worker.",
  ].join('\n'),
  positionals: ['NAME'],
  options: {
    to: { type: 'string', value: 'HOST:PORT', summary: 'the new worker, as pg_dist_node names it' },
    'shard-transfer-mode': {
      type: 'string',
      value: 'MODE',
      summary: 'how Citus moves the shards: auto (default), force_logical or block_writes',
    },
    'dry-run': { type: 'boolean', summary: 'check and list the steps without running them' },
    store: {
      type: 'string',
      value: 'URL',
      summary: "the coordinator's connection string; default: from holdfast.config.ts",
    },
    config: CONFIG_OPTION,
  },
  examples: [
    { line: 'holdfast store move holdfast_4 --to worker-3:5432 --dry-run', does: 'list the steps of a move' },
  ],
  async run(invocation) {
    const [name = ''] = invocation.positionals
    const to = textValue(invocation, 'to')
    if (to === undefined) throw usageError('pass --to HOST:PORT')
    const mode = textValue(invocation, 'shard-transfer-mode') ?? 'auto'
    const transferMode = TRANSFER_MODES.find((known) => known === mode)
    if (transferMode === undefined)
      throw usageError(`--shard-transfer-mode must be one of ${TRANSFER_MODES.join(', ')}`)
    const coordinatorUrl = await findCoordinator(invocation)
    const session = await connect(coordinatorUrl)
    const opened = new Map<string, Awaited<ReturnType<typeof openStoreAt>>>()
    const progress = new Progress(invocation.io)
    try {
      return await report(invocation, {
        name,
        to,
        transferMode,
        coordinatorUrl,
        env: { ...process.env, ...invocation.io.env },
        query: async <Row>(text: string) => (await session.query(text)).rows as Row[],
        async storeAt(address: Address) {
          const inSchema = { ...invocation, values: { schema: name } }
          const one =
            opened.get(printAddress(address)) ?? (await openStoreAt(urlOf(coordinatorUrl, address), inSchema))
          opened.set(printAddress(address), one)
          return one.store
        },
        progress: (step, detail) => progress.begin(step, detail),
      })
    } finally {
      progress.end()
      await Promise.all([session.end(), ...[...opened.values()].map((one) => one.close())])
    }
  },
}

async function report(invocation: Invocation, request: MoveRequest): Promise<Report> {
  const { name, to } = request
  const dryRun = hasFlag(invocation, 'dry-run')
  const move = new StoreMove(request)
  const { warnings, notes } = move
  try {
    const steps = await (dryRun ? move.preview() : move.run())
    const outcome = dryRun
      ? [`would move the store "${name}" to ${to}:`, ...steps.map((step) => `  ${step}`)]
      : [`moved the store "${name}" to ${to}`]
    return {
      exitCode: warnings.length > 0 ? EXIT.problem : EXIT.ok,
      text: [
        ...(steps.length > 0 ? outcome : [`the store "${name}" is on ${to} already`]),
        ...notes,
        ...warnings,
      ],
      data: { store: name, to, steps, notes, warnings, dryRun },
    }
  } catch (thrown) {
    if (thrown instanceof CliError || thrown instanceof Rejection) throw thrown
    // Show the error's `hint` field too, because that is where Citus explains how to fix the problem.
    const { hint } = thrown as { hint?: string }
    const error = withoutLogins(
      isHoldfastError(thrown) ? describeCommandError(thrown).message : errorText(thrown),
    )
    return {
      exitCode: EXIT.problem,
      text: [
        `could not move the store "${name}"; fix the cause, and repeat the command`,
        ...error.split('\n'),
        ...(hint ? [hint] : []),
        ...warnings,
      ],
      data: { store: name, to, error, warnings, dryRun },
    }
  }
}

async function findCoordinator(invocation: Invocation): Promise<string> {
  const file = configFile(invocation)
  if (file !== undefined) {
    const url = await withConfig(file, async ({ shards }) => shards?.source.citus?.url)
    if (url === undefined)
      throw usageError(`${file} does not use citusStores; to move another store, see "holdfast store seal"`)
    return url
  }
  const address = storeAddress(withApplicationAddress(invocation))
  if (address.kind !== 'postgres') throw usageError("--store must be the coordinator's connection string")
  return address.url
}

interface Session {
  on(event: 'error', listener: () => void): unknown
  connect(): Promise<unknown>
  query(text: string): Promise<{ rows: unknown[] }>
  end(): Promise<void>
}

async function connect(connectionString: string): Promise<Session> {
  const { Client } = await loadDriver<{ Client: new (options: object) => Session }>('pg', 'PostgreSQL')
  const session = new Client({
    connectionString,
    connectionTimeoutMillis: 8_000,
    keepAlive: true,
    keepAliveInitialDelayMillis: KEEPALIVE_DELAY_MS,
    application_name: 'holdfast-cli',
  })
  session.on('error', () => {}) // a lost connection is reported by the next statement
  await session.connect().catch((error: unknown) => Promise.reject(translatePostgresError(error, 'connect')))
  await session.query('set statement_timeout = 0; set idle_session_timeout = 0')
  return session
}
