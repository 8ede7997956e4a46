/**
 * The PostgreSQL proxy for one run of the user's command. Each application process gets its own loopback port for each
 * database server, so the port identifies the process that has connected.
 *
 * A *clone* is a temporary copy of a database. A *fork* is a forked Python or Ruby test process that replays one call.
 * It cannot share its parent's connections, so it reconnects, and the proxy restores the state of each session.
 */
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { errorText } from 'holdfast/internal'
import { listenOnLoopback } from '../../ports.ts'
import type { DatabaseAddress, ServerAddress, UsedDatabase } from '../model.ts'
import { errorMessage, int32, malformed, message, Reader, Splitter, typeOf } from './messages.ts'
import { type Group, type Login, type SavedSession, Session } from './session.ts'
import { openUpstream, type Upstream } from './upstream.ts'

export interface ProxyHandler {
  /** Runs during a login, before the client is told that it has succeeded. */
  connects?(target: DatabaseAddress, login: Login): Promise<void>
  handle(session: Session, group: Group): Promise<void>
  /** Runs after the client has left. The session on the server stays open until the returned promise resolves. */
  closing?(session: Session): Promise<void> | undefined
}

/** Redirects connections, and commands such as CREATE DATABASE, to clones. */
interface Clones {
  of(address: DatabaseAddress): Promise<DatabaseAddress>
  confine(sql: string, from: DatabaseAddress): Promise<string | undefined>
}

const CANCEL = 80_877_102
const SSL = 80_877_103
const GSS = 80_877_104
/**
 * A custom startup code. A forked test process sends it instead of logging in, to resume its parent's saved session.
 */
const RESUME = 80_877_200
const CLEARTEXT_PASSWORD = 3

export class PgProxy {
  readonly sessions = new Set<Session>()
  /** Each database that clients have used, with the processes that have connected to it. The latest one comes last. */
  readonly logins = new Map<string, UsedDatabase & { readonly owners: Set<object | undefined> }>()
  /** The last reason why a client could not log in. */
  failure: unknown
  readonly #handler: ProxyHandler
  readonly #clones: Clones | undefined
  readonly #warn: (text: string) => void
  readonly #routes = new Map<number, { readonly listener: Server; readonly server: ServerAddress }>()
  /** The saved sessions that clients can resume. Set only if the clients are forked test processes. */
  readonly #saved: readonly (SavedSession | undefined)[] | undefined
  /**
   * For each set of login parameters, the server connection that the last forked test process used, kept for the next
   * one. A new connection would be slower, because PostgreSQL would have to load its catalog caches again.
   */
  readonly #spares = new Map<string, Upstream>()
  readonly #clients = new Set<Socket>()

  /** Without `clones`, clients reach the databases that they name. */
  constructor(
    handler: ProxyHandler,
    clones: Clones | undefined,
    warn: (text: string) => void,
    saved?: readonly (SavedSession | undefined)[],
  ) {
    this.#saved = saved
    this.#handler = handler
    this.#clones = clones
    this.#warn = warn
  }

  /**
   * Opens a proxy port for the server `given`, and returns it. If `given` is already a port of this proxy, the new port
   * leads to the same real server.
   */
  async route(given: ServerAddress, owner?: object): Promise<number> {
    const server = this.#routes.get(given.port)?.server ?? withDefaultHost(given)
    const listener = createServer({ noDelay: true }, (client) => {
      this.#clients.add(client.on('error', () => {}).on('close', () => this.#clients.delete(client)))
      this.#accept(client, server, owner).then(
        () => client.end(),
        (error) => {
          if (error.code === '08P01')
            this.#warn(`closed a connection of the application: ${errorText(error)}`)
          client.end(errorMessage(error, 'FATAL'))
        },
      )
    })
    const port = await listenOnLoopback(listener)
    this.#routes.set(port, { listener, server })
    return port
  }

  hasPort(port: number): boolean {
    return this.#routes.has(port)
  }

  close(): void {
    for (const { listener } of this.#routes.values()) listener.close()
    for (const client of this.#clients) client.destroy()
    for (const session of this.sessions) session.end()
    for (const { socket } of this.#spares.values()) socket.destroy()
  }

  async #accept(client: Socket, server: ServerAddress, owner: object | undefined): Promise<void> {
    const incoming = new Splitter()
    client.on('data', (chunk: Buffer) => incoming.add(chunk))
    const given = await readLogin(client, incoming, server, owner)
    const saved = typeof given === 'number' ? this.#saved?.[given] : undefined
    const login = typeof given === 'number' ? saved?.login : given
    if (login === undefined) return
    const upstream = await this.#open(login).catch((error) => {
      this.failure = error
      throw error
    })
    const session = new Session(client, upstream, login)
    this.sessions.add(session)
    try {
      if (saved === undefined) client.write(upstream.greeting)
      else await session.restore(saved)
      // Before a search, the second application instance's sessions are moved to the first instance's database clone. A
      // session that was still logging in at that time was missed, so move it now.
      const target = (await this.#clones?.of(login.address)) ?? session.target
      if (target.database !== session.target.database) await session.moveTo(target)
      await session.serve(incoming, (group) => this.#handle(session, group))
    } finally {
      await this.#handler.closing?.(session)
      const spare = this.#saved && (await session.release().catch(() => undefined))
      this.sessions.delete(session)
      if (spare === undefined) session.end()
      else this.#swapSpare(login, spare)?.socket.destroy()
    }
  }

  #swapSpare({ parameters }: Login, next?: Upstream): Upstream | undefined {
    const key = JSON.stringify({ ...parameters, database: undefined })
    const spare = this.#spares.get(key)
    if (next === undefined) this.#spares.delete(key)
    else this.#spares.set(key, next)
    return spare?.socket.destroyed ? undefined : spare
  }

  async #open(login: Login): ReturnType<typeof openUpstream> {
    const target = (await this.#clones?.of(login.address)) ?? login.address
    const upstream = this.#swapSpare(login) ?? (await openUpstream(target, login.parameters))
    const owners = (this.logins.get(target.database)?.owners ?? new Set<object | undefined>()).add(
      login.owner,
    )
    this.logins.delete(target.database)
    this.logins.set(target.database, { address: login.address, target, owners })
    await this.#handler.connects?.(target, login)
    return upstream
  }

  async #handle(session: Session, group: Group): Promise<void> {
    const sql = await this.#clones?.confine(group.sql ?? '', session.login.address)
    if (sql === undefined) return this.#handler.handle(session, group)
    session.reply(await group.run({ sql }))
  }
}

/** Fills in an empty host as libpq would: with the folder of the server's Unix socket, or else with `localhost`. */
function withDefaultHost(server: ServerAddress): ServerAddress {
  const folder = ['/var/run/postgresql', '/tmp'].find((one) => existsSync(`${one}/.s.PGSQL.${server.port}`))
  return { ...server, host: server.host || (folder ?? 'localhost') }
}

/**
 * Reads the startup message, and declines TLS. If the server requires a password, asks the client for it in clear text,
 * because `hunt` needs it for its own connections to the same database.
 *
 * If the client is a forked test process that resumes a saved session, returns that session's number instead.
 */
async function readLogin(
  client: Socket,
  incoming: Splitter,
  server: ServerAddress,
  owner: object | undefined,
): Promise<Login | number | undefined> {
  const next = async (hasType: boolean): Promise<Buffer> => {
    for (;;) {
      const bytes = incoming.next(hasType)
      if (bytes !== undefined && !(hasType && typeOf(bytes) !== 'p')) return bytes
      if (bytes !== undefined) continue
      if (client.destroyed) throw new Error('the client has disconnected')
      await new Promise((resolve) => client.once('data', resolve).once('close', resolve))
    }
  }
  let hello = await next(false)
  for (; [SSL, GSS].includes(hello.readInt32BE(4)); hello = await next(false)) client.write('N')
  if (hello.readInt32BE(4) === RESUME) {
    // A fork reconnects its whole pool, but uses few of the connections. Restore a session only once data arrives.
    if (client.bytesRead === hello.length)
      await new Promise((resolve) => client.once('data', resolve).once('close', resolve))
    return client.destroyed ? undefined : hello.readInt32BE(8)
  }
  if (hello.readInt32BE(4) === CANCEL) {
    const { host, port } = server
    const socket = host.startsWith('/') ? connect(`${host}/.s.PGSQL.${port}`) : connect(port, host)
    await once(socket.end(hello).resume(), 'close')
    return undefined
  }
  if (hello.readInt16BE(4) !== 3) throw malformed('the connection does not start with protocol version 3')
  if (hello.readInt16BE(6) !== 0) client.write(message('v', int32(3 << 16), int32(0)))
  const reader = new Reader(hello, 8)
  const parameters: Record<string, string> = {}
  for (let name = reader.text(); name !== ''; name = reader.text()) parameters[name] = reader.text()
  let asked: Promise<string> | undefined
  const ask = async (): Promise<string> => {
    client.write(message('R', int32(CLEARTEXT_PASSWORD)))
    return new Reader(await next(true)).text()
  }
  const password = (): Promise<string> => {
    asked ??= ask()
    return asked
  }
  const { user = '', database = user } = parameters
  const { host, port, sslmode = '' } = server
  const ssl = /^(require|verify|no-verify)/.test(sslmode) && { rejectUnauthorized: /^verify/.test(sslmode) }
  return { address: { host, port, ssl, user, password, database }, parameters, owner }
}
