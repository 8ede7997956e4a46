import type { Log } from '../../../core/diagnostics/log.ts'
import type { RedisLike } from './redis-client.ts'

/**
 * Warns if the server that holds `key` may evict Holdfast's keys. Never rejects, because an ACL or a hosted
 * service may forbid INFO.
 * @see Redis documentation, "Key eviction"
 */
export async function warnIfEvicting(client: RedisLike, key: string, log: Log): Promise<void> {
  try {
    // Send INFO through a script, so that a cluster routes it to the node that holds the key.
    const info = String(await client.eval("return redis.call('INFO', 'memory')", 1, key))
    const policy = /^maxmemory_policy:(\S+)/m.exec(info)?.[1] ?? 'noeviction'
    if (policy === 'noeviction' || /^maxmemory:0\s/m.test(info)) return
    log.warn(
      `Redis evicts keys when its memory is full (maxmemory-policy ${policy}), and an evicted lock gets a second holder; ` +
        'use a server with maxmemory-policy noeviction, and stop all processes before you switch servers',
    )
  } catch (error) {
    log.debug('could not read the eviction policy of Redis', { error })
  }
}
