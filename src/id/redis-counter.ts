import * as v from 'valibot'
import { checkArguments, hasMethods } from '../core/arguments.ts'
import { HoldfastError } from '../core/errors.ts'
import { resolveOptions, storedName } from '../core/option-schemas.ts'
import { sequenceNumber } from './layout.ts'
import { callCounterServer, checkFits, type SequenceSource } from './source.ts'

/** The part of an ioredis client that this counter calls. */
export interface RedisCounterClient {
  eval(script: string, keys: number, ...args: (string | number)[]): Promise<unknown>
}

const RedisCounterOptions = v.object({
  /** The prefix of the Redis key. The full key is `<prefix>:{<instance number>}`. Default `holdfast:ids`. */
  key: v.optional(storedName(), 'holdfast:ids'),
  /**
   * The counter never reserves a number below this value. Set it after you restore a backup or switch from
   * another counter.
   */
  notBelow: v.optional(sequenceNumber, 0n),
})
export type RedisCounterOptions = v.InferInput<typeof RedisCounterOptions>

/**
 * Atomically reserves a block between `notBelow` and 2^48. Lua numbers are exact in this range. An invalid
 * stored value such as '-5' is an error, because restarting at 0 would repeat ids.
 */
const RESERVE = `
local stored = redis.call('get', KEYS[1]) or '0'
if not string.find(stored, '^%d+$') or #stored > 15 then return redis.error_reply('ID_STATE is not a number') end
local next = tonumber(stored)
if next < tonumber(ARGV[2]) then next = tonumber(ARGV[2]) end
if next + tonumber(ARGV[1]) > 2 ^ 48 then return string.format('%.0f', next) end
redis.call('set', KEYS[1], string.format('%.0f', next + tonumber(ARGV[1])))
return string.format('%.0f', next)`

/**
 * Keeps one counter per instance number in Redis.
 *
 * Numbers are unique only if Redis loses no write. That requires `appendonly yes` with `appendfsync always`,
 * a `maxmemory-policy` without eviction, and no failover to a lagging replica. Otherwise use the store, etcd
 * or a file.
 * @throws CONFIG_INVALID
 */
export function redisCounter(client: RedisCounterClient, options: RedisCounterOptions = {}): SequenceSource {
  checkArguments('redisCounter', hasMethods('client', client, 'an ioredis client', 'eval'))
  const { key, notBelow } = resolveOptions('redisCounter', RedisCounterOptions, options)
  return {
    shared: true,
    open: async (instance) => ({
      async reserve(count) {
        const at = `${key}:{${instance}}`
        const answer = await callCounterServer('Redis', () =>
          client.eval(RESERVE, 1, at, count, notBelow.toString()).catch((error: unknown) => {
            if (!/^(?:ID_STATE|WRONGTYPE)/.test((error as Error).message)) throw error
            throw new HoldfastError(
              'ID_STATE_INVALID',
              { kind: 'key', path: at, problem: 'does not hold a number' },
              { cause: error },
            )
          }),
        )
        const first = Number(answer)
        checkFits(first, count)
        return first
      },
      close: async () => {},
    }),
  }
}
