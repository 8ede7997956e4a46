/**
 * Opens and closes the sessions of a consumer's partitions (sessions.ts). A consumer acquires and releases its
 * partitions together, so the calls of one tick share a transaction, whose cost does not grow with their number.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import { aborted, linkSignals } from '../../core/time/abort.ts'
import { batchPerTick } from '../../core/time/batch-per-tick.ts'
import type { LeaseEpoch } from '../../primitives/idempotency/record.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { consumerScope, inboxSource } from '../consumer-id.ts'
import type { ResolvedConsumer } from './consumer-options.ts'
import { readDeadKeys } from './dead-letter-statements.ts'
import { holdLeases } from './hold-lease.ts'
import { readKeyQueues, type StoredKeyQueue } from './parked-rows.ts'
import type { PositionKeeper } from './position-keeper.ts'
import { closeSessions, type OpenedSession, openSessions } from './sessions.ts'
import { type OwnMark, readOwnMark } from './takeover.ts'

/**
 * The timeout for closing sessions. If one stays open, the next holder of the partition assumes that this consumer
 * crashed. That only costs a few extra statements.
 */
const CLOSE_MS = 2_000

/** The facts that a consumer needs before it subscribes to a partition. */
interface OpenedPartition extends OpenedSession {
  readonly lease: LeaseEpoch
  readonly keyQueues: readonly StoredKeyQueue[]
  readonly deadKeys: Set<string>
  readonly mark: OwnMark | undefined
}

interface Opening {
  readonly lease: LeaseEpoch
  readonly stop: AbortSignal
}

interface Closing {
  readonly partition: number
  readonly positions: PositionKeeper
}

export class PartitionSessions {
  readonly #store: Store
  readonly #consumer: ResolvedConsumer
  readonly #scope: string
  readonly #open = batchPerTick((all: Opening[]) => this.#openTogether(all))
  readonly #close = batchPerTick((all: Closing[]) =>
    this.#store.transaction((tx) => this.#closeAll(tx, all), { timeoutMs: CLOSE_MS, urgent: true }),
  )

  constructor(store: Store, consumer: ResolvedConsumer) {
    this.#store = store
    this.#consumer = consumer
    this.#scope = consumerScope(consumer)
  }

  /** @throws STALE_EPOCH if this lease is lost. The other partitions are not affected. */
  async open(lease: LeaseEpoch, stop: AbortSignal): Promise<OpenedPartition> {
    const opened = (await this.#open({ lease, stop })).get(lease)
    if (opened instanceof HoldfastError) throw opened
    return opened as OpenedPartition
  }

  /** Also saves the partition's final position, if it has one. */
  close(partition: number, positions: PositionKeeper): Promise<void> {
    return this.#close({ partition, positions })
  }

  /** The transaction is aborted once all of its partitions have stopped. */
  #openTogether(all: readonly Opening[]) {
    const ended = linkSignals()
    void Promise.all(all.map(({ stop }) => aborted(stop, ended.signal))).then(() => ended.abort())
    const leases = all.map(({ lease }) => lease)
    return this.#store
      .transaction((tx) => this.#openAll(tx, leases), { isolation: 'read-committed', signal: ended.signal })
      .finally(() => ended.abort())
  }

  async #openAll(tx: Transaction, leases: readonly LeaseEpoch[]) {
    const { topic, group, owner, retentionMs, isBrokerShared } = this.#consumer
    const results = new Map<LeaseEpoch, OpenedPartition | HoldfastError>()
    const held: { readonly given: LeaseEpoch; readonly lease: LeaseEpoch }[] = []
    for (const [i, lease] of (await holdLeases(tx, this.#scope, leases)).entries()) {
      const given = leases[i] as LeaseEpoch
      if (lease instanceof HoldfastError) results.set(given, lease)
      else held.push({ given, lease })
    }
    if (held[0] === undefined) return results
    const partitions = held.map(({ lease }) => Number(lease.name))
    const inbox = { retentionMs, serverRun: held[0].lease.serverRun }
    const sessions = await openSessions(tx, { scope: this.#scope, partitions, owner }, inbox)
    const withFailures = await this.#findWithFailures(tx, partitions)
    const mark = isBrokerShared ? await readOwnMark(tx, this.#consumer) : undefined
    for (const [i, { given, lease }] of held.entries()) {
      const place = { scope: inboxSource(group), topic, partition: Number(lease.name) }
      const hasFailures = withFailures.includes(place.partition)
      results.set(given, {
        ...(sessions[i] as OpenedSession),
        lease,
        keyQueues: hasFailures ? await readKeyQueues(tx, place) : [],
        deadKeys: hasFailures ? await readDeadKeys(tx, place) : new Set(),
        mark,
      })
    }
    return results
  }

  /** Returns those of `partitions` that have parked messages, or dead letters that nothing has overtaken. */
  async #findWithFailures(tx: Transaction, partitions: readonly number[]): Promise<number[]> {
    const { dialect, table } = tx.store
    const { topic, group } = this.#consumer
    const given = partitions.map((partition) => [partition])
    const source = inboxSource(group)
    const isInPartition = sql`topic = ${topic} and partition_no = given.partition_no`
    const parked = sql`select 1 from ${table('inbox_parked')} where scope = ${source} and ${isInPartition}`
    const dead = sql`
      select 1
      from ${table('dead_letter')}
      where source = ${source}
        and ${isInPartition}
        and is_overtaken = 0`
    const rows = await tx.query<{ partition_no: unknown }>(sql`
      select given.partition_no
      from ${dialect.rowsAs('given', [{ name: 'partition_no', type: 'integer' }], given)}
      where (${parked} limit 1) is not null
        or (${dead} limit 1) is not null`)
    return rows.map((row) => Number(row.partition_no))
  }

  async #closeAll(tx: Transaction, all: readonly Closing[]): Promise<void> {
    const partitions: number[] = []
    for (const { partition, positions } of all)
      if (!(await positions.saveLast(tx))) partitions.push(partition)
    if (partitions.length > 0)
      await closeSessions(tx, { scope: this.#scope, partitions, owner: this.#consumer.owner })
  }
}
