import { isPermanent } from '../../core/errors/errors.ts'
import { orAbort } from '../../core/time/abort.ts'
import type { Life } from '../../primitives/worker/background.ts'
import type { ResolvedConsumer } from './consumer-options.ts'

const POLL_MS = 5_000

/**
 * Keeps `names` equal to the names of the topic's partitions, until the consumer stops. Calls `onFound` whenever
 * the list is not empty.
 * @throws if the topic has lost partitions. The consumer then starts again.
 */
export async function followPartitions(
  life: Life,
  { broker, topic, group }: ResolvedConsumer,
  names: string[],
  onFound: () => void,
): Promise<void> {
  const { clock, stopping } = life
  const finding = life.activity('find the topic on the broker')
  while (!stopping.aborted) {
    let waitMs = POLL_MS
    let count = names.length
    try {
      count = await orAbort(broker.partitionsOf({ topic, group }), stopping)
      finding.succeeded()
    } catch (error) {
      if (stopping.aborted) return
      if (isPermanent(error)) throw error
      waitMs = finding.failed(error, { topic })
    }
    if (count < names.length)
      throw new Error(`topic ${topic} now has ${count} partitions instead of ${names.length}`)
    while (names.length < count) names.push(String(names.length))
    if (count > 0) onFound()
    await clock.sleep(waitMs, stopping).catch(() => {})
  }
}
