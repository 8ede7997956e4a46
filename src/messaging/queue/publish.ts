import { HoldfastError, isHoldfastError, isPermanent } from '../../core/errors/errors.ts'
import { orAbort } from '../../core/time/abort.ts'
import { checkFences } from '../../primitives/fence/fence.ts'
import type { BegunTransaction, Store } from '../../store/store.ts'
import { runSteps } from '../../store/transaction/steps.ts'
import type { Message, Publisher, PublishResult } from '../broker/broker.ts'
import { checkMessage } from '../broker/check.ts'
import { refusedPermanently } from '../broker/refused.ts'
import { append } from './log.ts'
import type { OriginVerifier } from './origin-verifier.ts'

/** A batch is split into chunks of at most this size. Each chunk is stored in one transaction. */
const CHUNK_MESSAGES = 1_000
const CHUNK_CHARACTERS = 8 * 1024 * 1024

interface Target {
  readonly store: Store
  readonly origins: OriginVerifier
  readonly source: string | undefined
  readonly timeoutMs: number
}

interface PublishCall {
  readonly signal: AbortSignal
  readonly publisher?: Publisher
}

/** Stores a batch in one transaction, or in a few if it is large. */
export async function publishBatch(
  target: Target,
  batch: readonly Message[],
  call: PublishCall,
): Promise<readonly PublishResult[]> {
  call.signal.throwIfAborted()
  const results: (PublishResult | undefined)[] = batch.map(() => undefined)
  const blockedKeys = new BlockedKeys()
  const deadline = target.store.clock.monotonic() + target.timeoutMs
  const leftMs = (): number => Math.max(1, deadline - target.store.clock.monotonic())
  let batchError: unknown

  const accepted: number[] = []
  batch.forEach((message, i) => {
    const check = checkMessage(message)
    if (check !== true) {
      results[i] = refusedPermanently('store-queue', check)
      blockedKeys.add(message, i)
    } else {
      accepted.push(i)
    }
  })
  for (const chunk of chunks(batch, accepted)) {
    if (batchError !== undefined) break
    await storeChunk(chunk)
  }
  if (batchError !== undefined && !results.some((r) => r?.kind === 'stored' || r?.kind === 'unknown')) {
    throw asRejection(batchError, call.signal)
  }
  const notSent: PublishResult = {
    kind: 'unknown',
    error: batchError ?? new HoldfastError('MESSAGE_NOT_SENT', undefined),
  }
  return results.map((result) => result ?? notSent)

  /** If the database rejects a value, splits the chunk repeatedly to find the invalid message. */
  async function storeChunk(indexes: readonly number[]): Promise<void> {
    const wanted = indexes.filter((i) => !blockedKeys.isBlocked(batch[i] as Message, i))
    if (wanted.length === 0 || batchError !== undefined) return
    try {
      await store(wanted.map((i) => batch[i] as Message))
      for (const i of wanted) results[i] = STORED
    } catch (error) {
      if (recordFailure(wanted, error)) return
      const half = Math.ceil(wanted.length / 2)
      await storeChunk(wanted.slice(0, half))
      await storeChunk(wanted.slice(half))
    }
  }

  /** Records the results of a failed chunk. Returns false if the chunk must be split to find the cause. */
  function recordFailure(wanted: readonly number[], error: unknown): boolean {
    if (!isInvalidValue(error)) {
      failBatch(wanted, error)
      return true
    }
    const [only] = wanted
    if (wanted.length === 1 && only !== undefined) {
      const reason = 'it contains a value that the database cannot store'
      results[only] = refusedPermanently('store-queue', reason, { cause: error })
      blockedKeys.add(batch[only] as Message, only)
      return true
    }
    return false
  }

  function failBatch(wanted: readonly number[], error: unknown): void {
    batchError = error
    if (isHoldfastError(error) && error.outcome !== 'not-applied')
      for (const i of wanted) results[i] = { kind: 'unknown', error }
  }

  async function store(messages: readonly Message[]): Promise<void> {
    const origin = call.publisher?.origin
    const serverRun = origin && (await orAbort(target.origins.confirm(origin, leftMs()), call.signal))
    try {
      const appendFenced = async (tx: BegunTransaction) => {
        if (target.source !== undefined && call.publisher)
          await checkRelayEpoch(tx, target.source, call.publisher)
        await append(tx, messages, serverRun)
      }
      await target.store.transaction(appendFenced, {
        // After waiting for the lock on `queue_head`, the transaction must see the groups that were created
        // meanwhile.
        isolation: 'read-committed',
        timeoutMs: leftMs(),
        signal: call.signal,
      })
    } catch (error) {
      target.origins.clear()
      throw error
    }
  }
}

/** Throws STALE_FENCE if another relay has taken over. The lease's epoch serves as the fencing token. */
async function checkRelayEpoch(
  tx: BegunTransaction,
  source: string,
  { scope, partition, epoch, owner }: Publisher,
): Promise<void> {
  const resource = `relay/${source}/${scope}/${partition}`
  return runSteps(checkFences(tx, { resource, token: epoch, holder: owner }))
}

const STORED: PublishResult = { kind: 'stored' }

/** Returns the error that `publish` throws if it has not stored any message. */
function asRejection(error: unknown, signal: AbortSignal): unknown {
  if (signal.aborted && error === signal.reason) return error
  if (
    isPermanent(error) ||
    isHoldfastError(error, 'SCHEMA_VERSION_MISMATCH') ||
    isHoldfastError(error, 'STALE_FENCE')
  )
    return error
  return new HoldfastError('BROKER_UNAVAILABLE', { broker: 'store-queue' }, { cause: error })
}

/**
 * Returns true if the database rejected a value: SQLSTATE class 22 (data exception), class 54 (limit
 * exceeded), or SQLITE_TOOBIG.
 */
function isInvalidValue(error: unknown): boolean {
  return (
    isHoldfastError(error, 'STATEMENT_FAILED') &&
    /^(22|54|SQLITE_TOOBIG|SQLITE_18$)/.test(error.details.sqlState ?? '')
  )
}

/** Keeps the order: a rejected message blocks all later messages with its key, in every topic. */
class BlockedKeys {
  readonly #first = new Map<string, number>()

  add({ key }: Message, index: number): void {
    if (key !== null) this.#first.set(key, Math.min(index, this.#first.get(key) ?? index))
  }

  isBlocked({ key }: Message, index: number): boolean {
    return key !== null && (this.#first.get(key) ?? index) < index
  }
}

function* chunks(batch: readonly Message[], indexes: readonly number[]): Generator<number[]> {
  let chunk: number[] = []
  let characters = 0
  for (const i of indexes) {
    const size = batch[i]?.payload.length ?? 0
    if (chunk.length > 0 && (chunk.length >= CHUNK_MESSAGES || characters + size > CHUNK_CHARACTERS)) {
      yield chunk
      chunk = []
      characters = 0
    }
    chunk.push(i)
    characters += size
  }
  if (chunk.length > 0) yield chunk
}
