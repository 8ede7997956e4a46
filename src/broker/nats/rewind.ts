import { createHash } from 'node:crypto'
import { unlessMissing } from './link.ts'
import type { NatsNames } from './names.ts'
import type { JetStreamManagerLike, NatsConsumerInfo } from './nats-client.ts'

/**
 * Replaces each consumer that is ahead of its stream with one that reads the whole stream again.
 *
 * A stream can lose its end while its consumers keep their positions. The server then skips new messages up to those
 * positions, and a refilled stream shows no trace of the loss. So publishers call this before they use a connection.
 */
export async function rewindConsumers(
  { consumers, streams }: JetStreamManagerLike,
  names: NatsNames,
  topic: string,
): Promise<void> {
  const stream = names.stream(topic)
  const found: NatsConsumerInfo[] = []
  for await (const info of consumers.list(stream)) found.push(info)
  if (found.length === 0) return
  // Read after the positions, so that no consumer of an intact stream appears to be ahead.
  const end = (await streams.info(stream)).state.last_seq
  for (const { name, config } of found.filter(({ delivered }) => delivered.stream_seq > end)) {
    // Concurrent publishers choose the same name.
    const successor = names.successorOf(name, createHash('sha256').update(name).digest('hex').slice(0, 16))
    if (successor === undefined) continue
    await consumers.add(stream, {
      durable_name: successor,
      ack_policy: 'explicit',
      deliver_policy: 'all',
      filter_subject: config?.filter_subject,
    })
    await consumers.delete(stream, name).catch(unlessMissing)
  }
}
