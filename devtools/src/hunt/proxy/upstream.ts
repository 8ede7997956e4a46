/** Connections from `hunt` to the PostgreSQL server. `pg` does the authentication and TLS. */
import type { Socket } from 'node:net'
import pg from 'pg'
import type { PoolLike, RawClient } from '../../race/postgres/intercept-pg.ts'
import type { DatabaseAddress } from '../model.ts'
import { int32, message } from './messages.ts'

/** Does not crash the process if its database is dropped. A query in flight still fails. */
class QuietClient extends pg.Client {
  constructor(options: object) {
    super(options)
    this.on('error', () => {})
  }
}

/** The SQLSTATE when no rule in `pg_hba.conf` allows the connection. The server may still accept it with TLS. */
const NO_ACCESS_RULE = '28000'

export async function connectTo(
  address: DatabaseAddress,
  prepare?: (client: pg.Client) => void,
): Promise<RawClient & pg.Client> {
  const client = new QuietClient(address)
  prepare?.(client)
  try {
    await client.connect()
    return client as RawClient & pg.Client
  } catch (error) {
    client.connection.stream.destroy()
    if ((error as { code?: string }).code !== NO_ACCESS_RULE || address.ssl) throw error
    // Skip certificate verification, which is also libpq's default.
    const ssl = { rejectUnauthorized: false }
    const secure = await connectTo({ ...address, ssl }, prepare).catch(() => Promise.reject(error))
    address.ssl = ssl
    return secure
  }
}

export async function withClient<T>(
  address: DatabaseAddress,
  use: (client: RawClient) => Promise<T>,
): Promise<T> {
  const client = await connectTo(address)
  try {
    return await use(client)
  } finally {
    await client.end()
  }
}

/**
 * Returns a minimal pool, from which the search engine of `race` opens its own connection. That connection is not
 * closed, and ends when the cloned database is dropped.
 */
export function storeOf(address: DatabaseAddress): PoolLike {
  return { Client: QuietClient, options: address, spares: [] } as unknown as PoolLike
}

export interface Upstream {
  readonly socket: Socket
  readonly address: DatabaseAddress
  readonly processID: number
  /** The messages that tell a client that it has logged in. */
  readonly greeting: Buffer
}

/** Logs in with the application's startup parameters, and returns the raw socket. */
export async function openUpstream(
  address: DatabaseAddress,
  parameters: Readonly<Record<string, string>>,
): Promise<Upstream> {
  const settings: Buffer[] = []
  const client = await connectTo(address, (opening) => {
    Object.assign(opening, { getStartupConf: () => ({ ...parameters, database: address.database }) })
    opening.connection.on('parameterStatus', ({ parameterName, parameterValue }) =>
      settings.push(message('S', `${parameterName}\0${parameterValue}\0`)),
    )
  })
  const { processID, secretKey } = client as unknown as { processID: number; secretKey: number }
  const key = message('K', int32(processID), int32(secretKey))
  return {
    socket: (client.connection.stream as Socket).removeAllListeners('data'),
    address,
    processID,
    greeting: Buffer.concat([message('R', int32(0)), ...settings, key, message('Z', 'I')]),
  }
}
