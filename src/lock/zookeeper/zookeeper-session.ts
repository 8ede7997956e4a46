import type { Clock } from '../../core/clock.ts'
import { within } from '../../core/timer.ts'
import { abandon, forgetHalfPackets } from './driver.ts'
import type { ZookeeperLike, ZookeeperStat } from './zookeeper-client.ts'

const EPHEMERAL_SEQUENTIAL = 3
/** Error codes of the ZooKeeper protocol. */
const [NO_NODE, SESSION_EXPIRED] = [-101, -112]
const CONNECT_MS = 5_000

export interface ZookeeperSessionOptions {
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
  #refuse: (error: Error) => void = () => {}
  #over = false
  /** After a refused login, calls throw this error instead of the driver's generic connection error. */
  #loginFailure: Error | undefined

  constructor({ client, clock, onInterrupted }: ZookeeperSessionOptions) {
    this.#client = client
    this.#clock = clock
    this.#onInterrupted = onInterrupted
    forgetHalfPackets(client)
    const connected = new Promise<void>((resolve, reject) => {
      this.#refuse = reject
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
    client.on('expired', () => this.#giveUp())
    client.on('authenticationFailed', () => {
      this.#loginFailure = new Error('ZooKeeper reported AUTH_FAILED')
      this.#giveUp()
    })
    client.on('disconnected', () => {
      this.#connected = false
      onInterrupted()
    })
    client.connect()
  }

  /** True if this process knows that the session has ended. */
  get over(): boolean {
    return this.#over
  }

  get timeoutMs(): number {
    return this.#client.getSessionTimeout()
  }

  /**
   * Ends the session. The server removes its nodes immediately if it is connected, and otherwise after the
   * timeout.
   */
  close(): void {
    this.#over = true
    if (this.#connected) this.#client.close()
    else abandon(this.#client)
    this.#refuse(new Error('the session was closed before it was connected'))
  }

  /** Creates an ephemeral sequential node. Creates its parent first if that is missing. */
  async createNumbered(parent: string, start: string): Promise<void> {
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

  /** Returns null if the node does not exist. If `changed` is passed, the same request sets it as a watch. */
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

  #giveUp(): void {
    this.close()
    this.#onInterrupted()
  }

  #call<T>(start: (done: (error: unknown, value: T) => void) => void): Promise<T> {
    const answer = new Promise<T>((resolve, reject) =>
      start((error, value) => (error ? reject(this.#loginFailure ?? error) : resolve(value))),
    )
    return within(this.#clock, this.timeoutMs, answer, () => {
      this.#giveUp()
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
