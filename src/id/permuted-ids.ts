import type { Log } from '../core/diagnostics/log.ts'
import { HoldfastError } from '../core/errors/errors.ts'
import { checkArguments, isCount } from '../core/validation/arguments.ts'
import {
  isBlockedByCaller,
  unlessBlockedByCaller,
  unlessPoolerIsFull,
} from '../store/orm/blocked-by-caller.ts'
import type { Store } from '../store/store.ts'
import { composeRaw, type IdParts, splitRaw } from './layout.ts'
import type { HeldInstance, InstanceSource } from './leased-instance.ts'
import type { Permutation } from './permutation.ts'
import { LOST_NUMBERS_MAX, type OpenSequence, RESERVE_MAX, type SequenceSource } from './source.ts'
import { decodeWithoutKey } from './stored-key.ts'

interface IdSettings {
  readonly instance: number | InstanceSource
  readonly source: SequenceSource
  /** Returns undefined while the counter's stored key has not been read. */
  readonly permutation: () => Permutation | undefined
  readonly blockSize: number
  readonly prefetch: boolean
  readonly log: Log
  /** The database of the counter, if it has one. */
  readonly store?: Store
}

/** Generates unsigned 64-bit ids. They are not secret: see `Permutation`. */
export interface IdGenerator extends AsyncDisposable {
  /**
   * Returns the next id. A failed call does not consume an id.
   * @throws TRANSACTION_STATE on SQLite and PGlite, if it needs a new block inside a transaction. Get the ids
   *   before you open the transaction.
   * @throws ID_STATE_INVALID, ID_IN_USE, ID_EXHAUSTED, IDS_STOPPED, or a store error
   */
  next(): Promise<bigint>

  /**
   * Returns the next id without waiting. Returns undefined if no reserved number is left, in which case you
   * should call `next`.
   * @throws IDS_STOPPED
   */
  tryNext(): bigint | undefined

  /**
   * Fills the array with ids (at most 2^24). This is much faster than `next`, because a bigint is allocated
   * only when you read an element. To read 32-bit halves instead, use the array's `buffer`.
   */
  fill(ids: BigUint64Array): Promise<void>

  /**
   * Reads the counter's stored key, which `decode` and `encode` need. `next` and `fill` do so too. Resolves at once if you
   * have passed a `permutation`.
   * @throws the errors of `next`
   */
  ready(): Promise<void>

  /** @throws CONFIG_INVALID when `id` is not an unsigned 64-bit integer, or the generator is not `ready` */
  decode(id: bigint): IdParts

  /**
   * Returns the id for `parts`. Use it to turn a number from a database sequence into a public id.
   * @throws CONFIG_INVALID if a part is out of range, or the generator is not `ready`
   */
  encode(parts: IdParts): bigint

  /** Fires when the lease on the instance number is lost or the generator is closed. */
  readonly signal: AbortSignal

  /** Releases the file and the lease, and discards unused numbers. It is safe to call this repeatedly. */
  close(): Promise<void>
}

const WINDOW = 256
const FILL_MAX = 2 ** 24
const TWO_32 = 2 ** 32

interface Opened {
  readonly source: OpenSequence
  readonly instance: number
  readonly held: HeldInstance | undefined
}

interface Block {
  first: number
  left: number
}

/**
 * Generates ids from a persistent counter and a permutation. Ids are unique if the source never loses a
 * reservation, and if generators with the same instance and permutation use the same source. The source is
 * opened when the first id is requested.
 */
export class PermutedIds implements IdGenerator {
  readonly #options: IdSettings
  readonly #stop = new AbortController()
  /** Precomputed ids for `next` and `tryNext`. `#windowHalves` is a 32-bit view of the same memory. */
  readonly #window = new BigUint64Array(WINDOW)
  readonly #windowHalves = new Uint32Array(this.#window.buffer)
  #windowAt = 0
  #windowEnd = 0
  #opened: Opened | undefined
  #opening: Promise<Opened> | undefined
  #block: Block = { first: 0, left: 0 }
  #nextBlock: Block | undefined
  /** The sequence number that follows the last block reserved by this generator. */
  #reservedEnd = 0
  #reserving: Promise<void> | undefined
  #closing: Promise<void> | undefined

  constructor(options: IdSettings) {
    this.#options = options
  }

  get signal(): AbortSignal {
    return this.#stop.signal
  }

  async next(): Promise<bigint> {
    for (;;) {
      const id = this.tryNext()
      if (id !== undefined) return id
      await this.#awaitBlock('ids.next', 1)
    }
  }

  tryNext(): bigint | undefined {
    if (this.#stop.signal.aborted) this.#throwStopped()
    if (this.#windowAt === this.#windowEnd && !this.#refill()) return undefined
    return this.#window[this.#windowAt++]
  }

  async fill(ids: BigUint64Array): Promise<void> {
    checkArguments(
      'ids.fill',
      ids instanceof BigUint64Array || 'ids must be a BigUint64Array',
      isCount('ids.length', ids?.length, 0, FILL_MAX),
    )
    const halves = new Uint32Array(ids.buffer, ids.byteOffset, ids.length * 2)
    for (let done = 0; done < ids.length;) {
      while (!this.#hasBlock()) await this.#awaitBlock('ids.fill', ids.length - done)
      this.#checkHeld()
      done += this.#take(halves, done, ids.length - done)
    }
  }

  async ready(): Promise<void> {
    if (this.#options.permutation() === undefined) await this.#awaitBlock('ids.ready', 1)
  }

  decode(id: bigint): IdParts {
    const raw = this.#options.permutation() === undefined ? decodeWithoutKey(id) : undefined
    return splitRaw(raw ?? this.#permutation('ids.decode').decode(id))
  }

  encode(parts: IdParts): bigint {
    return this.#permutation('ids.encode').encode(composeRaw(parts))
  }

  close(): Promise<void> {
    this.#closing ??= this.#close(new HoldfastError('IDS_STOPPED', { reason: 'the generator was closed' }))
    const { store } = this.#options
    if (store === undefined || !isBlockedByCaller(store)) return this.#closing
    this.#closing.catch(() => {}) // not awaited, because closing has to wait for the caller's transaction
    return Promise.resolve()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #permutation(subject: string): Permutation {
    const permutation = this.#options.permutation()
    checkArguments(
      subject,
      permutation !== undefined ||
        "the counter's key has not been read yet; await ids.ready() first, or pass the permutation of your existing ids",
    )
    return permutation as Permutation
  }

  #throwStopped(): never {
    throw this.#stop.signal.reason
  }

  /**
   * Throws if the generator has stopped or its lease has expired. Checks the lease directly, because the
   * signal fires late if the process was suspended.
   */
  #checkHeld(): void {
    if (this.#opened?.held?.isHeld() === false) this.#lose(this.#opened.held.signal.reason)
    if (this.#stop.signal.aborted) this.#throwStopped()
  }

  #hasBlock(): boolean {
    if (this.#block.left === 0 && this.#nextBlock !== undefined) {
      this.#block = this.#nextBlock
      this.#nextBlock = undefined
    }
    return this.#block.left > 0
  }

  #refill(): boolean {
    if (!this.#hasBlock()) return false
    this.#checkHeld()
    this.#windowAt = 0
    this.#windowEnd = this.#take(this.#windowHalves, 0, WINDOW)
    return true
  }

  /** Writes up to `count` ids of the current block at index `at`. Returns the number of ids written. */
  #take(halves: Uint32Array, at: number, count: number): number {
    const block = this.#block
    const taken = Math.min(count, block.left)
    const high = (((this.#opened as Opened).instance << 16) | Math.floor(block.first / TWO_32)) >>> 0
    this.#permutation('ids.next').fill(halves, 2 * at, taken, high, block.first % TWO_32)
    if (BIG_ENDIAN) swapPairs(halves, 2 * at, taken)
    block.first += taken
    block.left -= taken
    const { blockSize, prefetch } = this.#options
    if (
      prefetch &&
      this.#nextBlock === undefined &&
      block.left * 4 < blockSize &&
      this.#reserving === undefined
    ) {
      this.#reserve().catch(() => {}) // `next` retries and reports the error
    }
    return taken
  }

  /**
   * Waits for the next block, or throws if the caller's own transaction blocks the reservation. The
   * reservation then continues in the background, so that a block is ready if the caller retries its
   * transaction.
   */
  #awaitBlock(subject: string, atLeast: number): Promise<void> {
    const { store } = this.#options
    const reserved = this.#reserve(atLeast)
    if (store === undefined) return reserved
    const remedy = 'get the ids before the transaction, with ids.next() or ids.fill(), and pass them in'
    return unlessBlockedByCaller({ subject, store, remedy }, unlessPoolerIsFull(subject, reserved))
  }

  /** Reserves the next block of numbers. Concurrent callers wait for the same reservation. */
  #reserve(atLeast = 1): Promise<void> {
    this.#reserving ??= this.#reserveBlock(
      Math.min(RESERVE_MAX, Math.max(this.#options.blockSize, atLeast)),
    ).finally(() => {
      this.#reserving = undefined
    })
    return this.#reserving
  }

  async #reserveBlock(count: number): Promise<void> {
    if (this.#stop.signal.aborted) this.#throwStopped()
    this.#opening ??= this.#open()
    let opened: Opened
    try {
      opened = await this.#opening
    } catch (error) {
      this.#opening = undefined // the next call retries, because the file may be free by then
      throw error
    }
    const first = await this.#reserveUnused(opened, count)
    this.#checkHeld()
    this.#nextBlock = { first, left: count }
  }

  /** Reserves a block above all earlier blocks of this generator, even if the counter has lost writes. */
  async #reserveUnused({ source, instance }: Opened, count: number): Promise<number> {
    let first = await source.reserve(count)
    if (first < this.#reservedEnd) {
      this.#options.log.warn(
        'the id counter went backwards, because the database has lost commits; skipping the numbers that may be in use',
        { instance, found: first, reserved: this.#reservedEnd },
      )
    }
    while (first < this.#reservedEnd) {
      // The blocks right after this generator's may have been lost too, and other generators may be using them.
      const gap = this.#reservedEnd - first - count + (this.#options.source.shared ? LOST_NUMBERS_MAX : 0)
      if (gap > 0) await source.reserve(Math.min(gap, RESERVE_MAX))
      first = await source.reserve(count)
    }
    this.#reservedEnd = first + count
    return first
  }

  async #open(): Promise<Opened> {
    const { instance, source } = this.#options
    const held = typeof instance === 'number' ? undefined : await instance.acquire()
    const number = held?.instance ?? (instance as number)
    try {
      const opened = { source: await source.open(number), instance: number, held }
      this.#opened = opened
      held?.signal.addEventListener('abort', () => this.#lose(held.signal.reason), { once: true })
      return opened
    } catch (error) {
      await held?.release()
      throw error
    }
  }

  #lose(cause: unknown): void {
    this.#closing ??= this.#close(
      new HoldfastError(
        'IDS_STOPPED',
        { reason: 'the lease on the instance number was lost; create a new generator' },
        { cause },
      ),
    )
  }

  async #close(reason: HoldfastError<'IDS_STOPPED'>): Promise<void> {
    this.#stop.abort(reason)
    const opened = await this.#opening?.catch(() => undefined)
    await this.#reserving?.catch(() => {})
    await opened?.source.close()
    await opened?.held?.release()
  }
}

const BIG_ENDIAN = new Uint8Array(new Uint32Array([1]).buffer)[0] === 0

/** Swaps the halves of each id. On a big-endian machine, a BigUint64Array stores the high half first. */
function swapPairs(halves: Uint32Array, from: number, count: number): void {
  for (let i = from; i < from + 2 * count; i += 2) {
    const low = halves[i] as number
    halves[i] = halves[i + 1] as number
    halves[i + 1] = low
  }
}
