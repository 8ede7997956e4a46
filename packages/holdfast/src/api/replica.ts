import * as v from 'valibot'
import { HoldfastError } from '../core/errors/errors.ts'
import { checkArguments, isFunction, isName, show } from '../core/validation/arguments.ts'
import { resolveOptions } from '../core/validation/option-schemas.ts'
import type { ReplicaId } from '../replication/crdt/index.ts'
import type { Collection, Collections, ValueOf } from '../replication/replica/collection.ts'
import { type ConfirmOptions, waitForMembers } from '../replication/replica/confirm.ts'
import {
  type Conflict,
  type ConflictFilter,
  listConflicts,
  showConflict,
} from '../replication/replica/conflicts.ts'
import { isMergeable, readRecord } from '../replication/replica/policy.ts'
import type { PullReport } from '../replication/replica/pull.ts'
import { type FoundRecord, ReadOptions, readLocalRecord } from '../replication/replica/read.ts'
import type { RecordId } from '../replication/replica/record-state.ts'
import { LocalReplica } from '../replication/replica/replica.ts'
import {
  collectionOf,
  type ReplicaOptions,
  resolveReplicaOptions,
} from '../replication/replica/replica-options.ts'
import {
  type ReplicationOptions,
  resolveReplicationOptions,
} from '../replication/replica/replication-options.ts'
import { RunningReplica, type RunningStats } from '../replication/replica/running.ts'
import { servePull } from '../replication/replica/serve-pull.ts'
import {
  collectReplicaStatus,
  type ReplicaStatus,
  readStaleness,
  type Staleness,
} from '../replication/replica/status.ts'
import { type Change, type ComputeValue, WriteOptions, write } from '../replication/replica/write.ts'
import type { Store, Transaction } from '../store/store.ts'
import type { Holdfast } from './holdfast.ts'
import { inTransactionOf } from './in-transaction.ts'
import { internalsOf, WORK, type WorkDefinition } from './internals.ts'

/** The background work of a replica. Its methods need a worker of this process that runs it. */
export interface ReplicationDefinition extends WorkDefinition {
  /** Pulls from the peer now. @throws REPLICA_PEER_UNAVAILABLE */
  pull(peer: ReplicaId): Promise<PullReport>
  stats(): RunningStats
}

type CollectionName<C> = keyof C & string

/** One database's copy of a set of records. Every replica accepts reads and writes. */
export interface RecordReplica<Tx, C extends Collections> {
  readonly id: ReplicaId
  readonly members: readonly ReplicaId[]
  /**
   * Writes a record and publishes the change, both in `tx`. The value replaces all stored versions. To
   * replace only the versions from an earlier read, pass that read's `context`. A `Mergeable` value is merged
   * instead.
   * @throws REPLICA_STALE_CONTEXT, REPLICA_BEHIND, REPLICA_SIBLINGS, PAYLOAD_INVALID: nothing was written
   */
  put<Name extends CollectionName<C>>(
    tx: Tx,
    collection: Name,
    key: string,
    value: ValueOf<C, Name>,
    options?: WriteOptions,
  ): Promise<Change>
  /**
   * Locks the record, calls `change` with its value and writes the result. If the record does not exist, the
   * value is undefined, or the empty state of a `Mergeable`.
   * @throws REPLICA_SIBLINGS if a `multi-value` record has several values; `get` them, and `put` their merge
   */
  update<Name extends CollectionName<C>>(
    tx: Tx,
    collection: Name,
    key: string,
    change: (value: ValueOf<C, Name> | undefined) => ValueOf<C, Name> | Promise<ValueOf<C, Name>>,
    options?: Omit<WriteOptions, 'context' | 'onStale'>,
  ): Promise<Change>
  /**
   * Deletes the versions that the writer has seen. Returns undefined if there is nothing to delete.
   * @throws CONFIG_INVALID if the collection has a `Mergeable`
   */
  delete(
    tx: Tx,
    collection: CollectionName<C>,
    key: string,
    options?: WriteOptions,
  ): Promise<Change | undefined>
  /**
   * Reads a record from this database, in `options.tx` if given. The result has the context for the next
   * write.
   * @throws REPLICA_BEHIND if the writes in `atLeast` do not arrive within `waitTimeoutMs`;
   * REPLICA_MERGE_FAILED
   */
  get<Name extends CollectionName<C>>(
    collection: Name,
    key: string,
    options?: ReadOptions & { readonly tx?: Tx },
  ): Promise<FoundRecord<ValueOf<C, Name>>>
  /**
   * Waits until enough members are known to have the change. Call it after COMMIT. If the write did not set
   * `confirm: true`, the members confirm the change only with their next pull.
   * @throws REPLICA_NOT_CONFIRMED, outcome `unknown`: the write is not undone and may still be replicated
   */
  confirmed(change: Change, options: ConfirmOptions): Promise<readonly ReplicaId[]>
  /** Handles one JSON request of a peer's pull. It exposes every record, so authenticate the peer first. */
  answer(question: unknown): Promise<object>
  /** Returns how far local reads can lag behind the other members. Runs one SQL statement. */
  staleness(): Promise<Staleness>
  /** Returns the staleness, the counts of records and the backlog of changes. */
  status(): Promise<ReplicaStatus>
  conflicts(filter?: ConflictFilter): Promise<Conflict[]>
  conflict(id: string): Promise<Conflict | undefined>
  /** Declares the work of sending and receiving changes, and pulling from peers, for `hf.worker`. */
  replication(options: ReplicationOptions): ReplicationDefinition
}

const UpdateOptions = v.pick(WriteOptions, ['confirm'])
/** `tx` is checked when the call joins it. */
const GetOptions = v.object({ ...ReadOptions.entries, tx: v.optional(v.unknown()) })

/**
 * Returns this database's replica of a set of records. Members accept writes while they are cut off from each
 * other, and converge when they can exchange changes again. Each collection chooses how conflicts merge.
 *
 * @throws CONFIG_INVALID with a list of all invalid options
 * @see Preguiça et al., "Dotted version vectors" (2010)
 * @example
 * ```ts
 * const replica = createReplica(hf, {
 *   id: 'berlin',
 *   members: ['berlin', 'tokyo'],
 *   collections: { cart: defineCollection<string[]>({ merge: 'multi-value' }) },
 * })
 * await hf.worker([replica.replication({ peers: { tokyo: httpPeer({ url }) } })]).start()
 * await hf.transaction((tx) => replica.put(tx, 'cart', 'ada', ['soup']))
 * ```
 */
export function createReplica<Tx, const C extends Collections>(
  hf: Holdfast<Tx>,
  options: ReplicaOptions<C>,
): RecordReplica<Tx, C> {
  const owner = internalsOf('createReplica', hf)
  const { store } = owner
  const settings = resolveReplicaOptions(options, owner.log)
  const { id, members } = settings
  const local = new LocalReplica(store, settings)

  /** Writes in the application's transaction. `prepare` checks the other arguments, and so runs inside the call. */
  function writeIn(subject: string, tx: Tx, record: RecordId, prepare: () => [WriteOptions, ComputeValue]) {
    const body = async (open: Transaction) => {
      checkArguments(subject, isName('key', record.key))
      const collection = collectionOf(subject, settings, record.collection)
      const [given, compute] = prepare()
      await local.identify(open)
      return write(local, open, { collection, record, given }, compute)
    }
    return inTransactionOf(subject, hf, tx, body, { hasCallback: true }) as Promise<Change>
  }

  return {
    id,
    members,
    put: (tx, collection, key, value, given) =>
      writeIn('replica.put', tx, { collection, key }, () => {
        checkArguments(
          'replica.put',
          value !== undefined || 'value is undefined; use delete() to remove a record',
        )
        return [resolveOptions('replica.put', WriteOptions, given), () => ({ value })]
      }),
    update: (tx, collection, key, change, given) =>
      writeIn('replica.update', tx, { collection, key }, () => {
        checkArguments('replica.update', isFunction('the change', change))
        const compute = changeWith(collectionOf('replica.update', settings, collection), change)
        return [resolveOptions('replica.update', UpdateOptions, given), compute]
      }),
    delete: (tx, collection, key, given) =>
      writeIn('replica.delete', tx, { collection, key }, () => {
        // A new state would reuse this replica's counts, so that merges would drop its later writes.
        checkArguments(
          'replica.delete',
          !isMergeable(collectionOf('replica.delete', settings, collection).merge) ||
            'a value that merges cannot be deleted; subtract its total or remove its elements',
        )
        return [
          resolveOptions('replica.delete', WriteOptions, given),
          ({ alive }) => (alive.some((dot) => !('deleted' in dot.value)) ? { value: undefined } : undefined),
        ]
      }),
    async get(name, key, given) {
      checkArguments('replica.get', isName('key', key))
      const collection = collectionOf('replica.get', settings, name)
      const options = resolveOptions('replica.get', GetOptions, given)
      const read = (on: Store | Transaction) =>
        readLocalRecord(on, { id, record: { collection: name, key }, collection }, options)
      const found = 'tx' in options ? inTransactionOf('replica.get', hf, options.tx, read) : read(store)
      return found as Promise<FoundRecord<never>> // the interface declares the type of the values
    },
    confirmed: (change, given) => waitForMembers(store, settings, change, given),
    answer: (question) => servePull(store, settings, question),
    staleness: () => readStaleness(store, settings),
    status: () => collectReplicaStatus(store, local.options),
    conflicts: (filter) => listConflicts(store, filter),
    conflict: (conflictId) => showConflict(store, conflictId),

    replication(given) {
      const replication = resolveReplicationOptions(given, settings)
      let running: RunningReplica | undefined
      function create(): RunningReplica {
        running = new RunningReplica(local, replication)
        return running
      }
      function current(subject: string): RunningReplica {
        checkArguments(subject, running !== undefined || 'no worker of this process runs this replication')
        return running as RunningReplica
      }
      return {
        [WORK]: { owner, part: { name: `replica ${settings.set}`, create } },
        async pull(peer) {
          const isLinked = typeof peer === 'string' && Object.hasOwn(replication.peers, peer)
          checkArguments(
            'replication.pull',
            isLinked || `the option peers does not contain a link to ${show(peer)}`,
          )
          return current('replication.pull').pull(peer)
        },
        stats: () => current('replication.stats').stats(),
      }
    },
  }
}

/** Computes the value of an `update`. */
function changeWith({ name, merge }: Collection, change: (value: never) => unknown): ComputeValue {
  return async (state) => {
    const { value = isMergeable(merge) ? merge.empty : undefined, values } = readRecord(state, merge)
    // Refuse concurrent values, because `change` takes only one value and would overwrite the others.
    if (values.length > 1)
      throw new HoldfastError('REPLICA_SIBLINGS', { collection: name, siblings: values.length })
    const next = await change(value as never)
    checkArguments(
      'replica.update',
      next !== undefined || 'the change function returned undefined; use delete() to remove a record',
    )
    return { value: next }
  }
}
