/**
 * Keeps a store's mark (store-mark.ts) on RabbitMQ, whose queues have no place for it.
 *
 * A number can be kept as the argument `x-max-length-bytes` of an empty queue. Declaring that queue creates it, succeeds
 * if the number is the same, or fails and quotes the present number, all in one step. The number must fit 31 bits,
 * because rabbitmq-client 5.2 sends larger ones as floats. A text would fit `x-dead-letter-exchange`, but only a user
 * who may write to an exchange of that name could declare it.
 *
 * - The *owner queue* says which store reads the group. Its number is the counter of takeovers, up to 127, followed by
 *   24 bits of a hash of the store's id.
 * - The *counter queue* has the whole counter. It is read only if the owner queue cannot tell: after 127 takeovers, or if
 *   that queue's name is so long that the number is cut off, because RabbitMQ limits an error to 255 bytes.
 *
 * Replacing a queue takes two steps, between which another store can declare it. The store with the highest counter
 * then replaces it again, because every consumer repeats its claim.
 */
import { createHash } from 'node:crypto'
import { HoldfastError } from '../../../core/errors/errors.ts'
import type { SubscribeOptions } from '../broker.ts'
import { parseMark, printMark } from '../store-mark.ts'
import type { MarkQueues } from './queues.ts'
import type { RabbitChannelLike } from './rabbitmq-client.ts'

const HASHES = 2 ** 24
const PACKED_TAKEOVERS_MAX = 127

type WithChannel = (work: (channel: RabbitChannelLike) => Promise<unknown>) => Promise<void>

/**
 * Marks a group's queue as this store's. Does nothing without the permission to declare the owner queue.
 * @throws GROUP_TAKEN if it belongs to another store
 */
export async function claimQueue(
  withChannel: WithChannel,
  queues: MarkQueues,
  { topic, group, storeMark }: Pick<SubscribeOptions, 'topic' | 'group'> & { readonly storeMark: string },
): Promise<void> {
  const { storeId, takeovers } = parseMark(storeMark)
  const hash = createHash('sha256').update(storeId).digest().readUIntBE(0, 3)
  const markAt = (count: number) => Math.min(count, PACKED_TAKEOVERS_MAX) * HASHES + hash
  const own = markAt(takeovers)
  const found = await declare(withChannel, queues.owner, own).catch(ifForbidden(own))
  if (found !== own) {
    const packed = Math.floor((found ?? 0) / HASHES)
    const isExact = found !== undefined && packed < PACKED_TAKEOVERS_MAX
    const count = isExact ? packed : Math.max(packed, await declareCounter(withChannel, queues.counter, 0))
    if (takeovers <= count) {
      // A restore can lower the counter in this store's own mark.
      const present = found ?? (await declare(withChannel, queues.owner, markAt(count)))
      if (present !== undefined && present % HASHES === hash) return
      const owner = found === undefined ? 'unknown' : (found % HASHES).toString(16).padStart(6, '0')
      throw new HoldfastError('GROUP_TAKEN', {
        topic,
        group,
        mark: printMark({ storeId: owner, takeovers: count }),
      })
    }
    await replace(withChannel, queues.owner, own)
  }
  if (takeovers === 0) return
  const counted = await declareCounter(withChannel, queues.counter, takeovers).catch(ifForbidden(takeovers))
  if (counted < takeovers) await replace(withChannel, queues.counter, takeovers)
}

async function replace(withChannel: WithChannel, queue: string, value: number): Promise<void> {
  await withChannel((channel) => channel.queueDelete({ queue }))
  if ((await declare(withChannel, queue, value)) !== value)
    throw new Error(`another store has declared the queue ${queue} during the takeover`)
}

async function declareCounter(withChannel: WithChannel, queue: string, value: number): Promise<number> {
  const found = await declare(withChannel, queue, value)
  if (found !== undefined) return found
  throw new Error(`cannot read the queue ${queue}, because the name of the virtual host is too long`)
}

/** Returns the number that the queue has afterwards, or undefined if it has another one that the error does not show. */
async function declare(withChannel: WithChannel, queue: string, value: number): Promise<number | undefined> {
  // A classic queue would be unavailable while its node is down.
  const settings = { 'x-queue-type': 'quorum', 'x-max-length-bytes': value }
  try {
    await withChannel((channel) => channel.queueDeclare({ queue, durable: true, arguments: settings }))
    return value
  } catch (error) {
    const { message } = error as Error
    if (!message.includes("inequivalent arg 'x-max-length-bytes'")) throw error
    const [, current] = / current is (?:the value )?'(\d+)'/.exec(message) ?? []
    return current === undefined ? undefined : Number(current)
  }
}

function ifForbidden(fallback: number): (error: { readonly code?: string }) => number {
  return (error) => {
    if (error.code === 'ACCESS_REFUSED') return fallback
    throw error
  }
}
