import * as v from 'valibot'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { type Clock, systemClock } from '../../../core/time/clock.ts'
import { checkArguments, isFunction } from '../../../core/validation/arguments.ts'
import {
  clock,
  type EntriesOf,
  resolveOptions,
  storedName,
  valueThat,
} from '../../../core/validation/option-schemas.ts'
import type { LockEngine, LockEntryInfo, LockInfo, LockReply, LockRequest } from '../engine.ts'
import { clientClosed, diagnoseEngineError } from '../errors.ts'
import { describeQueue, heldBy, holdsAt, predecessorOf } from '../queue.ts'
import { chrootOf } from './driver.ts'
import { entryPrefix, hasOrder, lockNameOf, type NodeEntry, nodeOf, toEntries } from './nodes.ts'
import type { ZookeeperLike } from './zookeeper-client.ts'
import { ZOOKEEPER_DIAGNOSES } from './zookeeper-errors.ts'
import { isExpired, ZookeeperSession } from './zookeeper-session.ts'

export interface ZookeeperLocksOptions {
  /** The parent node of all locks. Default `/holdfast/locks`. */
  readonly root?: string
  /** The source of time, for tests. Default: the system's clock. */
  readonly clock?: Clock
}

const rootPath = valueThat<string>(
  'a path like /holdfast/locks',
  (root) => v.is(storedName(), root) && /^(\/(?!\.\.?(\/|$))[^/]+)+$/.test(root),
)

const Options = v.object({
  root: v.optional(rootPath, '/holdfast/locks'),
  clock: v.optional(clock, systemClock),
} satisfies EntriesOf<ZookeeperLocksOptions>)

/**
 * Stores locks in ZooKeeper. Each holder and each waiter has an ephemeral sequential node. The id of the
 * transaction that created the node (czxid) is the fencing token.
 *
 * With three servers, holders keep their locks if a follower is killed, frozen or cut off. During a network
 * partition, they keep working on the majority side. The time to live is the session timeout, which is 30 s
 * unless you pass another to the client. A lower `ttlMs` is rejected.
 *
 * `open` must return a new client, and is called again when the session has expired. The engine connects and
 * closes these clients.
 *
 * The client needs permission to create, read and delete in `root`, and none above it if that node exists.
 * The nodes below the root are open to every client. Holders can lose their locks if ZooKeeper needs most of
 * a session timeout to replace its leader.
 *
 * @throws CONFIG_INVALID if an argument or option is invalid
 * @example
 * ```ts
 * import zookeeper from 'node-zookeeper-client'
 *
 * const locks = createLocks(hf, { engine: zookeeperLocks(() => zookeeper.createClient('a:2181,b:2181')) })
 * ```
 */
export function zookeeperLocks(open: () => ZookeeperLike, options: ZookeeperLocksOptions = {}): LockEngine {
  checkArguments('zookeeperLocks', isFunction('the first argument, which opens a client,', open))
  const { root, clock } = resolveOptions('zookeeperLocks', Options, options)
  return new ZookeeperEngine(open, root, clock)
}

/**
 * The default of node-zookeeper-client. It is assumed for the first request, before the session timeout has
 * been negotiated.
 */
const USUAL_SESSION_MS = 30_000

/**
 * The polling interval while waiting for the deletion of a parent node whose sequence numbers have run out. A
 * watch is not enough, because if the last holder is killed, a waiter has to delete the parent.
 */
const EXHAUSTED_POLL_MS = 250

interface Waiter {
  readonly wake: () => void
  watching: string | undefined
  /** The czxid of the lock's parent node, if its sequence numbers have run out. */
  exhaustedParent?: bigint | undefined
}

class ZookeeperEngine implements LockEngine {
  readonly name = 'ZooKeeper locks'
  readonly mayRestartTokens = true
  readonly clock: Clock
  readonly #open: () => ZookeeperLike
  readonly #root: string
  readonly #waiters = new Map<string, Waiter>()
  /**
   * The session in which each holder's node was created. A node from an earlier session cannot be relied on,
   * because ZooKeeper may delete it at any time.
   */
  readonly #sessionByHolder = new Map<string, ZookeeperSession>()
  /** The holders that were granted a lock, and have not released it. */
  readonly #granted = new Set<string>()
  /** The releases to retry (holder to lock name). A node never expires while its session is alive. */
  readonly #failedReleases = new Map<string, string>()
  #chroot = ''
  #isRetrying = false
  #session: ZookeeperSession | undefined
  #closed = false

  constructor(open: () => ZookeeperLike, root: string, clock: Clock) {
    this.#open = () => {
      const client = open()
      this.#chroot = chrootOf(client)
      return client
    }
    this.#root = root
    this.clock = clock
  }

  get namespace(): string {
    return this.#chroot + this.#root
  }

  ttlBounds() {
    const sessionMs = this.#session?.timeoutMs
    return { minMs: sessionMs ?? 1, defaultMs: sessionMs ?? USUAL_SESSION_MS, maxMs: 2_147_483_647 }
  }

  async enqueue(request: LockRequest, { wait }: { readonly wait: boolean }): Promise<LockReply> {
    const { name, holder } = request
    const session = await this.#connected()
    const ttlMs = session.timeoutMs
    if (request.ttlMs < ttlMs && !request.isDefaultTtl) {
      throw new HoldfastError('CONFIG_INVALID', {
        subject: 'locks.acquire',
        problems: [
          `ttlMs must be at least ${ttlMs} (the session timeout) with ${this.name}, got ${request.ttlMs}`,
        ],
      })
    }
    const before = this.#sessionByHolder.get(holder)
    const first = before === undefined
    if (before !== undefined && before !== session) await this.#remove(name, holder)
    this.#sessionByHolder.set(holder, session)
    const failedWithoutNode = (error: unknown): never => {
      if (first && this.diagnose(error) !== undefined) this.#sessionByHolder.delete(holder)
      throw error
    }
    if (!wait && first) {
      const queue = await this.#queue(session, name).catch(failedWithoutNode)
      if (!holdsAt([...queue, request], queue.length)) {
        this.#sessionByHolder.delete(holder)
        return { kind: 'refused' }
      }
    }
    let queue = first ? [] : await this.#queue(session, name)
    if (!queue.some((entry) => entry.holder === holder)) {
      const joined = await this.#join(session, request, failedWithoutNode)
      if (joined === undefined) {
        if (wait) return { kind: 'waiting', ahead: queue.length, pollInMs: EXHAUSTED_POLL_MS }
        this.#sessionByHolder.delete(holder)
        return { kind: 'refused' }
      }
      queue = joined
    }
    const index = queue.findIndex((entry) => entry.holder === holder)
    const mine = queue[index]
    const sentAtMs = this.clock.monotonic()
    const stat = mine && (await session.stat(mine.path))
    if (mine === undefined || !stat) return { kind: 'waiting', ahead: queue.length, pollInMs: 1 }
    if (holdsAt(queue, index)) {
      if (this.#sessionByHolder.has(holder)) this.#granted.add(holder)
      return { kind: 'held', token: stat.czxid.readBigInt64BE(), ttlMs, validUntilMs: sentAtMs + ttlMs }
    }
    if (!wait) {
      await this.release(request)
      return { kind: 'refused' }
    }
    const ahead = queue[predecessorOf(queue, index) ?? 0]
    if (ahead !== undefined) await this.#watch(session, holder, ahead.path)
    return { kind: 'waiting', ahead: index, pollInMs: ttlMs }
  }

  /**
   * Creates the holder's node and returns the queue. Returns undefined if the request could not join it.
   *
   * If the parent node has run out of sequence numbers, the only way to reset them is to recreate the parent.
   * The request therefore removes its node, and does not try again until the queue has drained and the parent
   * has been deleted.
   */
  async #join(
    session: ZookeeperSession,
    request: LockRequest,
    onCreateFailed: (error: unknown) => never,
  ): Promise<NodeEntry[] | undefined> {
    const { name, holder } = request
    const parent = nodeOf(this.#root, name)
    const parentId = async () => (await session.stat(parent))?.czxid.readBigInt64BE()
    const waiter = this.#waiters.get(holder)
    let exhausted = waiter?.exhaustedParent
    for (;;) {
      if (exhausted !== undefined) {
        await this.#remove(name, holder)
        if ((await parentId()) === exhausted) break
      }
      await session.createSequential(parent, entryPrefix(request)).catch(onCreateFailed)
      // Remove the new node if the caller has withdrawn its request in the meantime.
      if (!this.#sessionByHolder.has(holder)) {
        await this.release(request)
        return undefined
      }
      const nodes = await this.#nodes(session, name)
      if (nodes.every((node) => node.holder !== holder || hasOrder(node))) return nodes.filter(hasOrder)
      exhausted = await parentId()
    }
    if (waiter !== undefined) waiter.exhaustedParent = exhausted
    await this.#watch(session, holder, parent)
    return undefined
  }

  /** Checks that the holder's node exists. Like any request, this also renews the session. */
  async renew({ name, holder }: LockRequest): Promise<{ validUntilMs: number } | undefined> {
    const sentAtMs = this.clock.monotonic()
    try {
      const session = await this.#connected()
      if (this.#sessionByHolder.get(holder) !== session) return undefined
      const mine = (await this.#queue(session, name)).find((entry) => entry.holder === holder)
      if (mine === undefined || !(await session.existsAtLeader(mine.path))) return undefined
      return { validUntilMs: sentAtMs + session.timeoutMs }
    } catch (error) {
      if (isExpired(error)) return undefined
      throw error
    }
  }

  async release({ name, holder }: Pick<LockRequest, 'name' | 'holder'>): Promise<boolean> {
    this.#granted.delete(holder)
    const mayHaveNode = this.#sessionByHolder.delete(holder)
    try {
      return await this.#remove(name, holder)
    } catch (error) {
      if (!mayHaveNode && this.diagnose(error) !== undefined) throw error
      this.#failedReleases.set(holder, name)
      void this.#retryReleases()
      throw error
    }
  }

  async #remove(name: string, holder: string): Promise<boolean> {
    const session = await this.#connected()
    const mine = (await this.#nodes(session, name)).filter((entry) => entry.holder === holder)
    let removed = false
    for (const { path } of mine) removed = (await session.remove(path)) || removed
    // Deleting the parent node does not reset the tokens, because they come from a global counter.
    session.removeIfEmpty(nodeOf(this.#root, name))
    return removed
  }

  /** Retries failed releases until they succeed or their session ends. Never rejects. */
  async #retryReleases(): Promise<void> {
    if (this.#isRetrying) return
    this.#isRetrying = true
    const session = this.#session
    while (
      this.#failedReleases.size > 0 &&
      session !== undefined &&
      this.#session === session &&
      !session.isClosed
    ) {
      for (const [holder, name] of this.#failedReleases) {
        try {
          await this.#remove(name, holder)
          this.#failedReleases.delete(holder)
        } catch {
          // The outer loop retries.
        }
      }
      await this.clock.sleep(100)
    }
    if (this.#session !== session || session?.isClosed) this.#failedReleases.clear()
    this.#isRetrying = false
  }

  watch({ holder }: LockRequest, wake: () => void): () => void {
    this.#waiters.set(holder, { wake, watching: undefined })
    return () => this.#waiters.delete(holder)
  }

  async list({ limit }: { readonly limit: number }): Promise<LockInfo[]> {
    const session = await this.#connected()
    const names = (await session.children(this.#root)).map(lockNameOf).sort()
    const infos: LockInfo[] = []
    for (const name of names) {
      if (infos.length >= limit) break
      const info = await this.show(name)
      if (info !== undefined) infos.push(info)
    }
    return infos
  }

  async show(name: string): Promise<LockInfo | undefined> {
    const session = await this.#connected()
    const nowMs = this.clock.now()
    const entries: (NodeEntry & LockEntryInfo)[] = []
    for (const entry of await this.#queue(session, name)) {
      const stat = await session.stat(entry.path)
      if (!stat) continue
      const ageMs = Math.max(0, nowMs - Number(stat.ctime.readBigInt64BE()))
      // ZooKeeper does not report the remaining time of a session.
      entries.push({ ...entry, token: stat.czxid.readBigInt64BE(), ageMs, leftMs: null })
    }
    return entries.length === 0 ? undefined : describeQueue(name, entries)
  }

  async forceRelease(name: string, only?: string): Promise<LockInfo | undefined> {
    const info = heldBy(await this.show(name), only)
    const session = await this.#connected()
    const holders = new Set(info?.holders.map((entry) => entry.holder))
    for (const entry of await this.#queue(session, name)) {
      if (holders.has(entry.holder)) await session.remove(entry.path)
    }
    return info
  }

  diagnose(error: unknown): Error | undefined {
    return this.#closed
      ? clientClosed('ZooKeeper', error)
      : diagnoseEngineError('ZooKeeper', ZOOKEEPER_DIAGNOSES, error)
  }

  async close(): Promise<void> {
    this.#closed = true // Later calls must not reconnect.
    // Keep the session's nodes while locks are held. Ending the session would free them at once, although
    // their holders may still be working.
    const keepsNodes = [...this.#granted].some(
      (holder) => this.#sessionByHolder.get(holder) === this.#session,
    )
    this.#session?.close({ keepsNodes })
    this.#session = undefined
  }

  reopen(): void {
    this.#closed = false
  }

  /** Returns the current session, or opens a new session if it has ended. */
  async #connected(): Promise<ZookeeperSession> {
    if (this.#closed) throw new Error('the ZooKeeper locks were closed')
    if (this.#session === undefined || this.#session.isClosed) {
      this.#session = new ZookeeperSession({
        client: this.#open(),
        clock: this.clock,
        onInterrupted: () => this.#wakeAll(),
      })
    }
    const session = this.#session
    await session.ready
    return session
  }

  #wakeAll(): void {
    for (const waiter of this.#waiters.values()) {
      waiter.watching = undefined
      waiter.wake()
    }
  }

  async #queue(session: ZookeeperSession, name: string): Promise<NodeEntry[]> {
    return (await this.#nodes(session, name)).filter(hasOrder)
  }

  async #nodes(session: ZookeeperSession, name: string): Promise<NodeEntry[]> {
    const parent = nodeOf(this.#root, name)
    return toEntries(parent, await session.children(parent))
  }

  /** Checks the node and sets the watch in one request, so that its deletion cannot be missed. */
  async #watch(session: ZookeeperSession, holder: string, path: string): Promise<void> {
    const waiter = this.#waiters.get(holder)
    if (waiter === undefined || waiter.watching === path) return
    waiter.watching = path
    const changed = (): void => {
      if (waiter.watching === path) waiter.watching = undefined
      waiter.wake()
    }
    if (!(await session.watch(path, changed))) changed()
  }
}
