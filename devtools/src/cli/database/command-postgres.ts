/** Runs a temporary PostgreSQL server for the duration of a CLI command. */
import { constants } from 'node:os'
import { CliError, EXIT } from 'holdfast/internal/cli'
import { TemporaryPostgres, type TemporaryPostgresOptions } from '../../postgres/temporary-postgres.ts'
import { endsWithThisProcess } from '../../race/scheduler/watchdog.ts'
import { exitAsCommand } from '../exit-guard.ts'
import { EXIT_SIGNALS } from '../exit-signals.ts'

interface PostgresAddress {
  readonly port: number
  /** Without a password, other users of this machine could log in as the superuser, who can run any program. */
  readonly password: string
}

export type ServerOptions = Pick<TemporaryPostgresOptions, 'survivesSignals'>

export interface CommandPostgres {
  /** The server's version and origin. */
  readonly description: string
  /** Stops the server and deletes its folder. Safe to call twice. */
  stop(): Promise<void>
}

/**
 * Starts a server, which stops when this process exits. Unless `survivesSignals` is set, SIGINT, SIGTERM and
 * SIGHUP stop the server and then end the process.
 *
 * @throws CliError with the last lines of the server's log
 */
export async function startCommandPostgres(
  address: PostgresAddress,
  { survivesSignals = false }: ServerOptions = {},
): Promise<CommandPostgres> {
  const settings = { autovacuum: 'off' }
  const server = new TemporaryPostgres({ ...address, settings, survivesSignals })
  const onSignal = (signal: (typeof EXIT_SIGNALS)[number]): void => {
    void server.stop().finally(() => exitAsCommand(128 + constants.signals[signal]))
  }
  if (!survivesSignals) for (const signal of EXIT_SIGNALS) process.once(signal, onSignal)
  let unregister = (): void => {}
  const stop = async (): Promise<void> => {
    unregister()
    await server.stop()
    for (const signal of EXIT_SIGNALS) process.off(signal, onSignal)
  }
  try {
    await server.start()
  } catch (cause) {
    await stop()
    throw new CliError('TEMPORARY_POSTGRES_FAILED', EXIT.unreachable, (cause as Error).message, { cause })
  }
  if (server.pid > 0) unregister = endsWithThisProcess(server.pid)
  return { description: server.description, stop }
}
