import type { Clock } from '../../../core/time/clock.ts'
import { within } from '../../../core/time/timer.ts'
import { closeUnconnected, discardPartialPackets } from './driver.ts'
import type { ZookeeperLike, ZookeeperStat } from './zookeeper-client.ts'

const EPHEMERAL_SEQUENTIAL = 3
/** Error codes of the ZooKeeper protocol. */
const [NO_NODE, SESSION_EXPIRED] = [-101, -112]
const CONNECT_MS = 5_000

interface ZookeeperSessionOptions {
  readonly client: ZookeeperLike
  readonly clock: Clock
  /** Called if the connection is lost or the session ends. Watches may then never fire. */
  readonly onInterrupted: () => void
}

/**
 * Wraps one client session and puts a time limit on its requests.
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
  #connected = false
  #rejectReady: (error: Error) => void = () => {}
  #isClosed = false
  /** After a refused login, calls throw this error instead of the driver's generic connection error. */
  #loginFailure: Error | undefined

  constructor({ client, clock, onInterrupted }: ZookeeperSessionOptions) {
    this.#client = client
    this.#clock = clock
    this.#onInterrupted = onInterrupted
    discardPartialPackets(client)
    const connected = new Promise<void>((resolve, reject) => {
      this.#rejectReady = reject
      client.on('connected', () => {
        this.#connected = true
        resolve()
      })
    })
    this.ready = within(
      clock,
      CONNECT_MS,
      connected,
      () => new Error(`could not connect to ZooKeeper within ${CONNECT_MS} ms`),
    )
    this.ready.catch(() => this.close())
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
   * Otherwise it removes them after the session timeout.
   */
  close(): void {
    this.#isClosed = true
    if (this.#connected) this.#client.close()
    else closeUnconnected(this.#client)
    this.#rejectReady(new Error('the session was closed before it was connected'))
  }

  /** Creates an ephemeral sequential node. Creates its parent first if that is missing. */
  async createSequential(parent: string, start: string): Promise<void> {
    for (;;) {
      try {
        await this.#call<string>((done) =>
          this.#client.create(`${parent}/${start}`, Buffer.alloc(0), EPHEMERAL_SEQUENTIAL, done),
        )
        return
      } catch (error) {
        if (codeOf(error) !== NO_NODE) throw error
        await this.#call<string>((done) => this.#client.mkdirp(parent, done)).catch((cause: unknown) => {
          throw codeOf(cause) === NO_NODE ? new Error('the chroot does not exist', { cause }) : cause
        })
      }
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

  /**
   * Returns the metadata of a node, or null if the node does not exist. If `changed` is passed, the same
   * request sets a watch that calls it when the node changes.
   */
  stat(path: string, changed?: () => void): Promise<ZookeeperStat | null> {
    return this.#call((done) =>
      changed === undefined ? this.#client.exists(path, done) : this.#client.exists(path, changed, done),
    )
  }

  /** Deletes a node. Returns false if it did not exist. */
  async remove(path: string): Promise<boolean> {
    try {
      await this.#call<void>((done) => this.#client.remove(path, done))
      return true
    } catch (error) {
      if (codeOf(error) === NO_NODE) return false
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

  #call<T>(start: (done: (error: unknown, value: T) => void) => void): Promise<T> {
    const reply = new Promise<T>((resolve, reject) =>
      start((error, value) => (error ? reject(this.#loginFailure ?? error) : resolve(value))),
    )
    return within(this.#clock, this.timeoutMs, reply, () => {
      this.#interrupt()
      return new Error('ZooKeeper did not reply within the session timeout')
    })
  }
}

export function isExpired(error: unknown): boolean {
  return codeOf(error) === SESSION_EXPIRED
}

function codeOf(error: unknown): number | undefined {
  return (error as { code?: number } | undefined)?.code
}
