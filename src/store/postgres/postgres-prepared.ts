import { HoldfastError } from '../../core/errors/errors.ts'
import { expiryOf } from '../engine/deadline.ts'
import type { PreparedEngine } from '../engine/engine.ts'
import { DATABASE_ID, SERVER_RUN } from '../sql/server-changes.ts'
import type { PreparedEnd, PreparedListing } from '../store.ts'
import { awaitReply, isLateReply } from '../transaction/await-reply.ts'
import type { PgClientLike, PgResultLike } from './postgres-client.ts'
import { translatePostgresError } from './postgres-errors.ts'
import type { UrgentConnections } from './postgres-urgent.ts'

/** How long proxy detection waits for a second connection. */
const SECOND_CONNECTION_MS = 1_000
/** A busy proxy can return the same server process by chance, so proxy detection takes this many samples. */
const PROXY_ROUNDS = 10
const PROXY_REPLY_MS = 5_000

const POOLED =
  'the server is behind a proxy that pools by transaction: connect to the server itself, or to a proxy that pools by session'

/**
 * Implements prepared transactions on PostgreSQL. The whole pool might be blocked by the locks of a prepared
 * transaction, so these calls can use an extra connection (see postgres-urgent.ts).
 */
export function postgresPrepared(urgent: UrgentConnections): PreparedEngine {
  const withClient = async <T>(
    signal: AbortSignal,
    use: (client: PgClientLike, discard: () => void) => Promise<T>,
  ): Promise<T> => {
    let client: PgClientLike
    try {
      client = await urgent.connect(expiryOf(signal))
    } catch (error) {
      throw translatePostgresError(error, 'connect')
    }
    if (signal.aborted) {
      client.release()
      throw signal.reason
    }
    let released = false
    const release = (broken: boolean): void => {
      if (released) return
      released = true
      client.release(broken)
    }
    // After a timeout or an abort, the state of the connection is unknown.
    const discard = (): void => release(true)
    signal.addEventListener('abort', discard, { once: true })
    try {
      const result = await use(client, discard)
      release(false)
      return result
    } catch (error) {
      const translated = translatePostgresError(error, 'commit')
      const isReadOnly = (error as { code?: string }).code === '25006'
      release(isReadOnly || (translated as { code?: string }).code === 'STORE_UNAVAILABLE')
      throw translated
    } finally {
      signal.removeEventListener('abort', discard)
    }
  }
  /**
   * True once Holdfast has found that no proxy pools by transaction. Detection takes several round trips, so
   * it is not repeated after that.
   */
  let keepsSessions = false
  async function isPooled(client: PgClientLike, signal: AbortSignal): Promise<boolean> {
    keepsSessions = !(await poolsByTransaction(client, () => urgent.connect(expiryOf(signal))))
    return !keepsSessions
  }
  return {
    end: (gid, how, signal) =>
      withClient(signal, async (client, discard) => {
        const roles = await rolesIfForeign(client, gid)
        if (roles === undefined) return endWhenFree(client, gid, how, signal)
        // COMMIT PREPARED cannot run inside a transaction, so the role must be set for the whole session.
        if (!keepsSessions && (await isPooled(client, signal))) throw foreignBranch(roles, POOLED)
        await setRole(client, roles.owner).catch((error: { code?: string }) => {
          const reason = `the login is not a member of it; run: ${roles.grant}`
          throw error.code === '42501' ? foreignBranch(roles, reason, error) : error
        })
        try {
          return await endWhenFree(client, gid, how, signal)
        } finally {
          await setRole(client, roles.former).catch(discard)
        }
      }),
    list: (like, signal) => withClient(signal, (client) => listPrepared(client, like)),
    obstacles: (signal) =>
      withClient(signal, async (client) => [
        ...(await limitObstacles(client)),
        ...((await isPooled(client, signal)) ? [POOLED] : []),
      ]),
  }
}

/**
 * Commits or rolls back a prepared transaction. The client must be connected to the same database, as the
 * owner or a superuser, with no transaction open. SQLSTATE 42704 means that the name does not exist, for
 * example because another process has already ended the transaction.
 * @see PostgreSQL manual, COMMIT PREPARED
 */
export async function endPrepared(
  client: PgClientLike,
  gid: string,
  how: 'commit' | 'rollback',
): Promise<PreparedEnd> {
  try {
    await client.query(`${how} prepared '${gid}'`)
    return 'done'
  } catch (error) {
    if ((error as { code?: string }).code === '42704') return 'absent'
    throw error
  }
}

interface Roles {
  /** The role that has prepared the transaction. */
  readonly owner: string
  /** The session's setting `role`, which is `none` unless the application has set it. */
  readonly former: string
  /** The statement that allows the login to switch to the owner. */
  readonly grant: string
}

/**
 * Returns the roles needed to end a transaction that another role has prepared. Returns undefined if the
 * session's current role may end it, or if the transaction no longer exists.
 */
async function rolesIfForeign(client: PgClientLike, gid: string): Promise<Roles | undefined> {
  const { rows } = (await client.query(
    `
      select owner::text, current_setting('role') as former, format('grant %I to %I', owner, session_user) as grant
      from pg_prepared_xacts
      where gid = $1
        and owner <> current_user
        and not (select rolsuper from pg_roles where rolname = current_user)`,
    [gid],
  )) as PgResultLike
  return rows[0] as Roles | undefined
}

async function setRole(client: PgClientLike, role: string): Promise<void> {
  await client.query("select set_config('role', $1, false)", [role])
}

function foreignBranch({ owner }: Roles, reason: string, cause?: unknown): HoldfastError {
  const problem = `the role "${owner}" has prepared this branch, and Holdfast cannot switch to that role, because ${reason}`
  return new HoldfastError('TWO_PHASE_SETUP', { problems: [problem] }, { cause })
}

/** Retries while another session is ending the same transaction (SQLSTATE 55000). */
async function endWhenFree(
  client: PgClientLike,
  gid: string,
  how: 'commit' | 'rollback',
  signal: AbortSignal,
): Promise<PreparedEnd> {
  for (;;) {
    try {
      return await endPrepared(client, gid, how)
    } catch (error) {
      if ((error as { code?: string }).code !== '55000' || signal.aborted) throw error
      await client.query('select pg_sleep(0.02)')
    }
  }
}

/** Lists the prepared transactions of all roles in this database whose names start with `prefix`. */
async function listPrepared(client: PgClientLike, prefix: string): Promise<PreparedListing> {
  const { rows } = (await client.query(
    `
      select
        ${DATABASE_ID} as database,
        ${SERVER_RUN} as run,
        pg_is_in_recovery() as standby,
        gid, owner::text,
        greatest(0, extract(epoch from clock_timestamp() - prepared) * 1000)::float8 as age_ms
      from (select) as server
      left join pg_prepared_xacts on database = current_database() and starts_with(gid, $1)
      order by prepared`,
    [prefix],
  )) as PgResultLike
  const { database, run, standby } = rows[0] as { database: string; run: number; standby: boolean }
  const transactions = (rows as { gid: string | null; owner: string; age_ms: number }[]).flatMap(
    ({ gid, owner, age_ms }) => (gid === null ? [] : [{ gid, owner, ageMs: age_ms }]),
  )
  return { database, serverRun: Number(run), isStandby: standby, transactions }
}

async function limitObstacles(client: PgClientLike): Promise<string[]> {
  const { rows } = (await client.query(
    "select current_setting('max_prepared_transactions')::int as max, pg_is_in_recovery() as standby",
  )) as PgResultLike
  const [row] = rows as { max: number; standby: boolean }[]
  return [
    ...(row?.max === 0
      ? [
          'prepared transactions are disabled (max_prepared_transactions = 0): ' +
            'set it to at least max_connections in postgresql.conf, and restart the server',
        ]
      : []),
    ...(row?.standby ? ['this server is a standby and does not accept writes: connect to the primary'] : []),
  ]
}

/**
 * Detects a proxy that pools by transaction. Such a proxy could send COMMIT PREPARED or session settings to
 * the wrong server.
 *
 * With session pooling, each client keeps a server process to itself. Transaction pooling shows up in one of
 * two ways. An idle proxy reuses its last server connection, so a second client gets the same process as the
 * first. A busy proxy gives the first client a different process from one query to the next.
 */
async function poolsByTransaction(
  client: PgClientLike,
  connect: () => Promise<PgClientLike>,
): Promise<boolean> {
  const first = await backend(client)
  if (client.processID === undefined || client.processID === first) return false
  const other = await secondClient(connect())
  let isBroken = true
  try {
    let isShared = false
    for (let round = 0; round < PROXY_ROUNDS && !isShared; round++) {
      const second = other && (await awaitReply(PROXY_REPLY_MS, backend(other)))
      isShared = second === first || (await backend(client)) !== first
    }
    isBroken = false
    return isShared
  } finally {
    other?.release(isBroken)
  }
}

/** Returns undefined if the pool, or a proxy that pools by session, has no second connection to give. */
async function secondClient(connecting: Promise<PgClientLike>): Promise<PgClientLike | undefined> {
  try {
    await awaitReply(SECOND_CONNECTION_MS, connecting.then(backend))
    return await connecting
  } catch (error) {
    connecting.then((late) => late.release(true)).catch(() => {})
    if (isLateReply(error)) return undefined
    throw error
  }
}

async function backend(client: PgClientLike): Promise<number> {
  const { rows } = (await client.query('select pg_backend_pid() as pid')) as PgResultLike
  return (rows[0] as { pid: number }).pid
}
