import type { Clock } from '../../../core/time/clock.ts'
import { after, within } from '../../../core/time/timer.ts'
import { SilenceWatch } from '../silence.ts'
import {
  closeSilently,
  discardPartialPackets,
  dropConnection,
  hasSeveralServers,
  wrapRequestNumbers,
} from './driver.ts'
import type { ZookeeperLike, ZookeeperStat } from './zookeeper-client.ts'

const PERSISTENT = 0
const EPHEMERAL_SEQUENTIAL = 3
/** Error codes of the ZooKeeper protocol. */
const CONNECTION_LOSS = -4
const NO_NODE = -101
const BAD_VERSION = -103
const NODE_EXISTS = -110
const SESSION_EXPIRED = -112
/** A version that no node reaches, so that a deletion with it always fails. */
const NO_VERSION = 2 ** 31 - 1
const MAX_SILENCE_MS = 1_500
const CONNECT_MS = 5_000

interface ZookeeperSessionOptions {
  readonly client: ZookeeperLike
  readonly clock: Clock
  /** Called if the connection is lost or the session ends. Watches may then never fire. */
  readonly onInterrupted: () => void
}

/**
 * Wraps one client session and puts a timeout on its requests.
 *
 * If a server stops responding, the session moves to the next server of the connection string, and its open
 * requests are repeated there. The driver has no read timeout, so it would stay until the session has
 * expired.
 *
 * If a reply takes longer than the session timeout, the session is closed, and the engine opens a new
 * session. Without this limit, a request to an unreachable server could wait forever.
 */
export class ZookeeperSession {
  /** Resolves when connected. Rejects if connecting times out or the session is closed first. */
  readonly ready: Promise<void>
  readonly #client: ZookeeperLike
  readonly #clock: Clock
  readonly #onInterrupted: () => void
  /** Undefined if there is no other server to move to. */
  readonly #silence: SilenceWatch | undefined
  #connected = false
  #rejectReady: (error: Error) => void = () => {}
  #isClosed = false
  /** After a rejected login, calls throw this error instead of the driver's generic connection error. */
  #loginFailure: Error | undefined

  constructor({ client, clock, onInterrupted }: ZookeeperSessionOptions) {
    this.#client = client
    this.#clock = clock
    this.#onInterrupted = onInterrupted
    discardPartialPackets(client)
    const silenceMs = () => Math.min(this.timeoutMs / 5, MAX_SILENCE_MS)
    this.#silence = hasSeveralServers(client)
      ? new SilenceWatch(clock, silenceMs, () => dropConnection(client))
      : undefined
    const connected = new Promise<void>((resolve, reject) => {
      this.#rejectReady = reject
      client.on('connected', () => {
        this.#connected = true
        this.#silence?.heard()
        resolve()
      })
    })
    this.ready = within(
      clock,
      CONNECT_MS,
      connected,
      () => new Error(`could not connect to ZooKeeper within ${CONNECT_MS} ms`),
    )
    this.#silence?.sent()
    void this.ready.catch(() => this.close()).finally(() => this.#silence?.ended())
    client.on('expired', () => this.#interrupt())
    client.on('authenticationFailed', () => {
      this.#loginFailure = new Error('ZooKeeper reported AUTH_FAILED')
      this.#interrupt()
    })
    client.on('disconnected', () => {
      this.#connected = false
      onInterrupted()
    })
    client.connect()
  }

  /** True if this process knows that the session has ended. */
  get isClosed(): boolean {
    return this.#isClosed
  }

  get timeoutMs(): number {
    return this.#client.getSessionTimeout()
  }

  /**
   * Ends the session. If the client is connected, the server removes the session's nodes immediately.
   * Otherwise, or with `keepsNodes`, it removes them after the session timeout.
   */
  close({ keepsNodes = false } = {}): void {
    this.#isClosed = true
    if (this.#connected && !keepsNodes) {
      this.#client.close()
      // Drop the connection after a delay, because a frozen server would never close its side.
      after(this.#clock, MAX_SILENCE_MS, () => dropConnection(this.#client), { idle: true })
    } else closeSilently(this.#client)
    this.#rejectReady(new Error('the session was closed before it was connected'))
  }

  /** Creates an ephemeral sequential node. Creates its parent first if that is missing. */
  async createSequential(parent: string, start: string): Promise<void> {
    for (;;) {
      try {
        await this.#callOnce<string>((done) =>
          this.#client.create(`${parent}/${start}`, Buffer.alloc(0), EPHEMERAL_SEQUENTIAL, done),
        )
        return
      } catch (error) {
        if (this.#hasMoved(error)) {
          // The former server may have created the node.
          if ((await this.children(parent)).some((node) => node.startsWith(start))) return
          continue
        }
        if (codeOf(error) !== NO_NODE) throw error
        await this.#createMissing(parent)
      }
    }
  }

  /**
   * Creates `path`, or else its highest missing ancestor. It starts at the end of the path, because ZooKeeper
   * checks the permission first, even for a node that exists.
   */
  async #createMissing(path: string): Promise<void> {
    try {
      await this.#call<string>((done) => this.#client.create(path, Buffer.alloc(0), PERSISTENT, done))
    } catch (cause) {
      if (codeOf(cause) === NODE_EXISTS) return
      if (codeOf(cause) !== NO_NODE) throw cause
      const above = path.slice(0, path.lastIndexOf('/'))
      if (above === '') throw new Error('the chroot does not exist', { cause })
      await this.#createMissing(above)
    }
  }

  /** Returns an empty array if the node does not exist. */
  async children(path: string): Promise<string[]> {
    try {
      return await this.#call<string[]>((done) => this.#client.getChildren(path, done))
    } catch (error) {
      if (codeOf(error) === NO_NODE) return []
      throw error
    }
  }

  /** Returns the metadata of a node, or null if the node does not exist. */
  stat(path: string): Promise<ZookeeperStat | null> {
    return this.#call((done) => this.#client.exists(path, done))
  }

  /**
   * Sets a watch that calls `changed` when the node changes, or returns false if the node does not exist. `exists` would watch
   * a missing node too, forever, and the driver resends all watches in one packet when it reconnects.
   */
  async watch(path: string, changed: () => void): Promise<boolean> {
    try {
      await this.#call((done) => this.#client.getData(path, changed, done))
      return true
    } catch (error) {
      if (codeOf(error) === NO_NODE) return false
      throw error
    }
  }

  /**
   * Checks through ZooKeeper's leader whether a node exists. An ordinary read is not safe: a server that is
   * cut off from the quorum keeps answering reads for a while, although the leader may be about to expire the
   * session. Writes always go through the leader, and the driver has no `sync`, so this sends a deletion with
   * an impossible version, and inspects the error.
   */
  async existsAtLeader(path: string): Promise<boolean> {
    const error = await this.#call<void>((done) => this.#client.remove(path, NO_VERSION, done)).catch(
      (refusal: unknown) => refusal,
    )
    if (codeOf(error) !== BAD_VERSION && codeOf(error) !== NO_NODE) throw error
    return codeOf(error) === BAD_VERSION
  }

  /** Deletes a node. Returns false if it did not exist. */
  async remove(path: string): Promise<boolean> {
    let sent = 0
    try {
      await this.#call<void>((done) => {
        sent++
        this.#client.remove(path, done)
      })
      return true
    } catch (error) {
      if (codeOf(error) === NO_NODE) return sent > 1
      throw error
    }
  }

  /** Deletes a node if it has no children. Does not wait for the result. */
  removeIfEmpty(path: string): void {
    this.#client.remove(path, () => {})
  }

  #interrupt(): void {
    this.close()
    this.#onInterrupted()
  }

  /** True if a request was lost with its connection, and the session continues on another server. */
  #hasMoved(error: unknown): boolean {
    return codeOf(error) === CONNECTION_LOSS && this.#silence !== undefined && !this.#isClosed
  }

  /** Sends a request that is safe to repeat. */
  #call<T>(start: Start<T>): Promise<T> {
    const send = (): Promise<T> =>
      this.#send(start).catch((error: unknown) => (this.#hasMoved(error) ? send() : Promise.reject(error)))
    return this.#limit(send())
  }

  #callOnce<T>(start: Start<T>): Promise<T> {
    return this.#limit(this.#send(start))
  }

  #send<T>(start: Start<T>): Promise<T> {
    wrapRequestNumbers(this.#client)
    return new Promise<T>((resolve, reject) =>
      start((error, value) => {
        this.#silence?.heard()
        if (error) reject(this.#loginFailure ?? error)
        else resolve(value)
      }),
    )
  }

  #limit<T>(reply: Promise<T>): Promise<T> {
    this.#silence?.sent()
    return within(this.#clock, this.timeoutMs, reply, () => {
      this.#interrupt()
      return new Error('ZooKeeper did not reply within the session timeout')
    }).finally(() => this.#silence?.ended())
  }
}

type Start<T> = (done: (error: unknown, value: T) => void) => void

export function isExpired(error: unknown): boolean {
  return codeOf(error) === SESSION_EXPIRED
}

function codeOf(error: unknown): number | undefined {
  return (error as { code?: number } | undefined)?.code
}
