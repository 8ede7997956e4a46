/**
 * Keeps a store's mark (store-mark.ts) on RabbitMQ, whose queues have no place for it.
 *
 * The mark is an argument of a second, empty queue. Declaring that queue creates it, succeeds if the argument is the same,
 * or fails and reveals the present value, all in one step. RabbitMQ compares only the arguments that it knows, so the mark
 * is written as a number in `x-max-length-bytes`: the counter of takeovers, followed by 24 bits of a hash of the store's id.
 * It must fit 31 bits, because rabbitmq-client 5.2 sends larger numbers as floats, which RabbitMQ rejects there.
 */
import { createHash } from 'node:crypto'
import type { SubscribeOptions } from '../broker.ts'
import { claimGroup, parseMark, printMark } from '../store-mark.ts'
import type { RabbitChannelLike } from './rabbitmq-client.ts'

const HASHES = 2 ** 24
/** After this many takeovers, the operator has to delete the queue to transfer it again. */
const TAKEOVERS_MAX = 127

type WithChannel = (work: (channel: RabbitChannelLike) => Promise<unknown>) => Promise<void>

/**
 * Marks a group's queue as this store's. Does nothing without the permission to declare `ownerQueue`.
 * @throws GROUP_TAKEN if it belongs to another store
 */
export async function claimQueue(
  withChannel: WithChannel,
  ownerQueue: string,
  { topic, group, storeMark }: Pick<SubscribeOptions, 'topic' | 'group'> & { readonly storeMark: string },
): Promise<void> {
  const { storeId, takeovers } = parseMark(storeMark)
  const hash = createHash('sha256').update(storeId).digest().readUIntBE(0, 3)
  const own = Math.min(takeovers, TAKEOVERS_MAX) * HASHES + hash
  const found = await declare(withChannel, ownerQueue, own)
  if (claimGroup({ topic, group, storeMark: markOf(own) }, [markOf(found)]) === markOf(found)) return
  await withChannel((channel) => channel.queueDelete({ queue: ownerQueue }))
  if ((await declare(withChannel, ownerQueue, own)) !== own)
    throw new Error(`another store has declared the queue ${ownerQueue} during the takeover`)
}

/** Returns the value that the queue has afterwards. */
async function declare(withChannel: WithChannel, queue: string, value: number): Promise<number> {
  // A classic queue would be unavailable while its node is down.
  const settings = { 'x-queue-type': 'quorum', 'x-max-length-bytes': value }
  try {
    await withChannel((channel) => channel.queueDeclare({ queue, durable: true, arguments: settings }))
    return value
  } catch (error) {
    const { code, message } = error as Error & { code?: string }
    if (code === 'ACCESS_REFUSED') return value
    const [, current] =
      /inequivalent arg 'x-max-length-bytes'.* current is (?:the value )?'(\d+)'/.exec(message) ?? []
    if (current === undefined) throw error
    return Number(current)
  }
}

function markOf(value: number): string {
  const storeId = (value % HASHES).toString(16).padStart(6, '0')
  return printMark({ storeId, takeovers: Math.floor(value / HASHES) })
}
