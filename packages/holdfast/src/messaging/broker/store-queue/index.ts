export type { GroupStats } from './stats.ts'
export { type StoreQueue, type StoreQueueOptions, storeQueue } from './store-queue.ts'
export { queueTables } from './tables.ts'
