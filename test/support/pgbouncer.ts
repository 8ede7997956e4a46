import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inject } from 'vitest'
import { freePorts, isListening } from './ports.ts'
import { findBinary, launch, type Server, shared } from './servers.ts'

/**
 * Starts PgBouncer in front of `server`, by default the PostgreSQL test server. In transaction mode, each transaction may run on a
 * different connection, so clients cannot rely on session locks, settings or prepared statements.
 */
export async function pgbouncerServer(
  mode: 'transaction' | 'session' = 'transaction',
  server?: string,
  ownSettings: Readonly<Record<string, string | number>> = {},
): Promise<Server> {
  const binary = findBinary('pgbouncer', ['/usr/sbin'])
  if (binary === undefined) return { missing: 'pgbouncer is not installed' }
  return shared(`pgbouncer-${server === undefined ? mode : randomUUID()}`, async (folder) => {
    const [port = 0] = await freePorts(1)
    const { hostname, port: serverPort, username, password } = new URL(server ?? inject('postgresUrl'))
    const settings = {
      listen_addr: '127.0.0.1',
      listen_port: port,
      unix_socket_dir: '',
      auth_type: 'trust',
      auth_file: join(folder, 'users.txt'),
      pool_mode: mode,
      default_pool_size: 6,
      max_client_conn: 1_000,
      ignore_startup_parameters: 'extra_float_digits',
      server_idle_timeout: 5,
      ...ownSettings,
    }
    const lines = Object.entries(settings).map(([name, value]) => `${name} = ${value}`)
    writeFileSync(
      join(folder, 'pgbouncer.ini'),
      `[databases]\n* = host=${hostname} port=${serverPort || 5432}\n[pgbouncer]\n${lines.join('\n')}\n`,
    )
    const quoted = [username, password].map((text) => `"${decodeURIComponent(text).replaceAll('"', '""')}"`)
    writeFileSync(join(folder, 'users.txt'), `${quoted.join(' ')}\n`)
    const asRoot = process.getuid?.() === 0 ? ['-u', 'nobody'] : []
    return {
      url: `postgres://${username}@127.0.0.1:${port}`,
      pid: launch(folder, binary, [...asRoot, join(folder, 'pgbouncer.ini')]),
      ready: () => isListening(port),
    }
  })
}
