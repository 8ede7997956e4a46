/** The public API for several stores. See docs/design/shards.md. */
import * as v from 'valibot'
import { closeWithinTimeout } from '../api/drivers/closing.ts'
import type { Holdfast } from '../api/holdfast.ts'
import type { WorkDefinition } from '../api/internals.ts'
import { type WorkerOptions, WorkerSchema } from '../api/worker-options.ts'
import { isHoldfastError } from '../core/errors/errors.ts'
import { checkArguments, isFunction, isName, isObject } from '../core/validation/arguments.ts'
import {
  type EntriesOf,
  flag,
  functionOf,
  resolveOptions,
  storedName,
  valueThat,
} from '../core/validation/option-schemas.ts'
import { SHARDS } from '../core/validation/private-keys.ts'
import { unlessPoolerIsFull } from '../store/orm/blocked-by-caller.ts'
import { type Removal, type RemoveOptions, removeStore } from './remove-store.ts'
import { createShardsWorker, type ShardsWorker } from './shards-worker.ts'
import { type Layout, type LayoutSource, type Member, type ShardKey, StoreSet } from './store-set.ts'

export interface StoreMap<Tx> {
  /** One result of `holdfast(db)` for each database or schema. The stores record their names, so keep them stable. */
  readonly stores: Readonly<Record<string, Holdfast<Tx>>>
  /** Returns the name of a key's store. It must never change its answer for a key that has been used. */
  readonly storeOf: (key: string) => string | undefined | PromiseLike<string | undefined>
  /** The name of the store that has the leaders, locks, schedules and the counter of ids. */
  readonly home: string
}

/** The result of `citusStores`. */
export interface FoundStores<Tx> {
  readonly [SHARDS]: LayoutSource & { readonly store?: Holdfast<Tx> }
}

/** The definitions of one store, with its name and its `hf`. */
export type Shard<Tx, Defined> = Defined & { readonly name: string; readonly hf: Holdfast<Tx> }

export interface Shards<Tx, Defined> {
  readonly [SHARDS]: StoreSet
  /**
   * Returns the store of a key, such as a tenant or a customer. The keys `42` and `'42'` are the same.
   *
   * The first call for a key records which store it belongs to. That record lasts until the store is removed,
   * and each process caches it. Call `of` before you open a transaction, because on SQLite it throws if it
   * has to record a new key inside a transaction.
   *
   * @throws SHARD_MISMATCH if the key is already recorded as belonging to a different store
   * @throws CONFIG_INVALID if `storeOf` does not return the name of a store that this process knows
   * @example
   * ```ts
   * const { hf, orders } = await shards.of(user.id)
   * await hf.transaction((tx) => orders.publish(tx, 'paid', order))
   * ```
   */
  of(key: ShardKey): Promise<Shard<Tx, Defined>>
  /**
   * Returns all stores, the home store first, for reports and for `createAdmin`. Unlike `of`, it does not
   * check that you use the right store for a key.
   * @example
   * ```ts
   * for (const { name, hf } of await shards.all()) console.log(name, await createAdmin(hf).failures())
   * ```
   */
  all(): Promise<Shard<Tx, Defined>[]>
  /**
   * Adds a migrated store to this process, for example for a new tenant. Workers that are already running
   * start processing the new store too.
   * @throws SHARD_MISMATCH if the name belongs to another database, or the database has another name
   * @example
   * ```ts
   * await hf.migrate()
   * await shards.add('acme', hf)
   * ```
   */
  add(name: string, hf: Holdfast<Tx>): Promise<Shard<Tx, Defined>>
  /**
   * Removes a store, for example of a tenant that has left, and releases its keys and its name. The database
   * keeps its rows, but its Holdfast tables are altered to reject new work, so your database role must own
   * those tables. The store's `hf` is not closed.
   *
   * If the store's database was dropped and created again, the new one is not changed, and takes over the name.
   * On Citus, only a store whose worker is lost can be removed. An empty store then takes its name and its keys.
   *
   * @throws CONFIG_INVALID if the store has unfinished work or is the home store, or if it cannot be checked
   *   for unfinished work and `force` is not set. Nothing has changed.
   * @example
   * ```ts
   * await shards.remove('acme')
   * ```
   */
  remove(name: string, options?: RemoveOptions): Promise<Removal>
  /**
   * Returns one worker for the `work` of all stores. `options` apply to each store.
   * @example
   * ```ts
   * await shards.worker().start()
   * ```
   */
  worker(options?: WorkerOptions): ShardsWorker
  /**
   * Migrates every store. If one fails, the others are still migrated. If a store's database is not the one
   * recorded under its name, that is logged, and its keys are rejected.
   * @throws the first error of `hf.migrate`, or SHARD_MISMATCH if no store's database is the recorded one
   * @example
   * ```ts
   * await shards.migrate()
   * ```
   */
  migrate(): Promise<void>
  /**
   * Stops the workers, and calls `close` of every store. Waits about 25 s at most for stores that are not responding.
   * @example
   * ```ts
   * process.once('SIGTERM', () => shards.close())
   * ```
   */
  close(): Promise<void>
}

const MapSchema = v.object({
  stores: valueThat<Layout['stores']>(
    'an object whose values are results of holdfast(db)',
    (all) => isObject('', all) === true,
  ),
  storeOf: functionOf<Layout['storeOf']>(),
  home: storedName(63),
})

const RemoveSchema = v.object({
  force: v.optional(flag),
  dryRun: v.optional(flag),
} satisfies EntriesOf<RemoveOptions>)

/**
 * Spreads an application over several stores. A request, its events, their handlers and its jobs and sagas all commit in the
 * store of their key. Does no I/O.
 *
 * `define` runs once for each store, and on Citus again after a move. It returns the topics, jobs and sagas
 * that requests need, and a `work` array of the definitions that the worker should run. Schedules, leaders,
 * locks and id generators use the home store, whichever store defines them.
 *
 * @throws CONFIG_INVALID
 * @example
 * ```ts
 * const stores = { eu: holdfast(process.env.EU_URL), us: holdfast(process.env.US_URL) }
 * const shards = createShards({ stores, storeOf: (customer) => customer.slice(0, 2), home: 'eu' }, (hf) => {
 *   const orders = hf.topic('orders', { events: { paid: Order }, key: (order) => order.id })
 *   return { orders, work: [orders.consumer('tickets', { paid: (tx, order) => issue(tx, order) })] }
 * })
 * ```
 */
export function createShards<Tx, Defined extends { readonly work: readonly WorkDefinition[] }>(
  map: StoreMap<Tx> | FoundStores<Tx>,
  define: (hf: Holdfast<Tx>, name: string) => Defined,
): Shards<Tx, Defined> {
  checkArguments('createShards', isObject('the stores', map), isFunction('the definitions', define))
  const set = new StoreSet(SHARDS in map ? map[SHARDS] : givenLayout(map), define)
  const shardOf = ({ shard }: Member) => shard as Shard<Tx, Defined>
  const adding = new Set<string>()
  return {
    [SHARDS]: set,
    async of(key) {
      checkArguments(
        'shards.of',
        typeof key === 'bigint' || Number.isSafeInteger(key) || isName('the key', key, 1_000),
      )
      return shardOf(await unlessPoolerIsFull('shards.of', set.ownerOf(String(key))))
    },
    all: () => set.open().then(() => set.inOrder().map(shardOf)),
    async add(name, hf) {
      checkArguments(
        'shards.add',
        set.source.known !== undefined || 'Citus decides which stores exist',
        !adding.has(name) || `the store "${name}" exists already`,
      )
      const member = set.prepare('shards.add', name, hf, set.source.known as Layout)
      adding.add(name)
      await set.verify(member).finally(() => adding.delete(name))
      await set.add(member)
      return shardOf(member)
    },
    async remove(name, options) {
      checkArguments('shards.remove', isName('the name', name, 63))
      return removeStore(set, name, resolveOptions('shards.remove', RemoveSchema, options))
    },
    worker(options) {
      resolveOptions('shards.worker', WorkerSchema, options)
      return createShardsWorker(set, options)
    },
    async migrate() {
      await set.open(true)
      const errors: unknown[] = []
      // Verify the stores only after all are migrated, because each also records its identity in a second
      // store (see directory.ts).
      for (const step of [({ hf }: Member) => hf.migrate(), (member: Member) => set.verify(member)])
        for (const member of set.inOrder())
          await step(member).catch((error: unknown) => {
            member.internals.log.error('could not migrate a store', { store: member.name, error })
            errors.push(error)
          })
      const failures = errors.filter((error) => !isHoldfastError(error, 'SHARD_MISMATCH'))
      if (failures.length > 0 || errors.length === set.members.size) throw failures[0] ?? errors[0]
    },
    close() {
      const all = set.inOrder().map(({ internals }) => internals)
      return closeWithinTimeout(all, () => set.close())
    },
  }
}

function givenLayout(map: object): LayoutSource {
  const known = resolveOptions('createShards', MapSchema, map)
  checkArguments(
    'createShards',
    Object.hasOwn(known.stores, known.home) || 'home must be the name of a store',
  )
  return { known, find: async () => known }
}
