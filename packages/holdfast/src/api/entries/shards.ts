// holdfast/shards: one application on several stores.

export { type CitusOptions, citusStores } from '../shards/citus-stores.ts'
export {
  createShards,
  type FoundStores,
  type Shard,
  type Shards,
  type StoreMap,
} from '../shards/create-shards.ts'
export type { Removal, RemoveOptions } from '../shards/remove-store.ts'
export { inEveryStore, inStoreOfKey } from '../shards/shard-work.ts'
export type { ShardsWorker } from '../shards/shards-worker.ts'
export type { ShardKey } from '../shards/store-set.ts'
