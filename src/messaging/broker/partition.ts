import type { Message } from './broker.ts'

/**
 * Returns the partition of a key. The hash is FNV-1a over the UTF-16 code units, followed by a mixing step
 * that spreads short keys evenly. Never change the hash, because stored messages depend on it.
 * @see http://www.isthe.com/chongo/tech/comp/fnv/
 */
export function partitionOf(key: string, partitions: number): number {
  let hash = 0x811c9dc5
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193)
  hash = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d)
  return ((hash ^ (hash >>> 13)) >>> 0) % partitions
}

/** Returns the partition of a message's key, or of its id if the key is null. */
export function partitionOfMessage(message: Pick<Message, 'key' | 'id'>, partitions: number): number {
  return partitionOf(message.key ?? message.id, partitions)
}
