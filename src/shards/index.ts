// holdfast/shards: one application on several stores.

export { type CitusOptions, citusStores } from './citus-stores.ts'
export {
  createShards,
  type FoundStores,
  type Shard,
  type Shards,
  type StoreMap,
} from './create-shards.ts'
export type { Removal, RemoveOptions } from './remove-store.ts'
export { inEveryStore, inStoreOfKey } from './shard-work.ts'
export type { ShardsWorker } from './shards-worker.ts'
export type { ShardKey } from './store-set.ts'
