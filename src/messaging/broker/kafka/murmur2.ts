/**
 * Returns the partition that Java's producer and kafkajs choose for a key.
 * @see `Utils.murmur2` and `BuiltInPartitioner.partitionForKey` in Apache Kafka
 */
export function javaPartitionOf(key: Buffer, partitions: number): number {
  const rest = key.length % 4
  let hash = SEED ^ key.length
  for (let i = 0; i < key.length - rest; i += 4) {
    const word = Math.imul(key.readInt32LE(i), M)
    hash = Math.imul(hash, M) ^ Math.imul(word ^ (word >>> 24), M)
  }
  if (rest > 0) hash = Math.imul(hash ^ key.readUIntLE(key.length - rest, rest), M)
  hash = Math.imul(hash ^ (hash >>> 13), M)
  return ((hash ^ (hash >>> 15)) & 0x7fffffff) % partitions
}

const SEED = 0x9747b28c
const M = 0x5bd1e995
