export type { RedisDuplicateLike, RedisLike } from './redis-client.ts'
export { type RedisLocksOptions, redisLocks } from './redis-engine.ts'
