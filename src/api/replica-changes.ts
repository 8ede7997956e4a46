import * as v from 'valibot'
import type { StandardSchemaV1 } from '../core/validation/standard-schema.ts'
import type { PublishChange } from '../replication/replica/after-change.ts'
import type { ResolvedReplica } from '../replication/replica/replica-options.ts'
import { INTERNALS, type Internals } from './internals.ts'
import { defineTopic, type Topic } from './topics/topic.ts'

/** Names a record that has changed in this store. Read its current value with `get`. */
export interface RecordChanged {
  readonly key: string
  /** True if the record did not exist after this change. It may have been written again since. */
  readonly deleted: boolean
}

type ChangeEvents = { readonly changed: StandardSchemaV1<RecordChanged> }

/** The topic with the changes of one collection. Only the replica publishes to it. */
export type ChangesTopic<Tx> = Pick<Topic<Tx, ChangeEvents>, 'name' | 'consumer' | 'batchConsumer'>

/**
 * Defines a topic for each collection with `changes`. Its name includes the member's id, because members may share a
 * broker.
 */
export function defineChangeTopics<Tx>(
  owner: Internals,
  { set, id, collections }: ResolvedReplica,
): { topics: ReadonlyMap<string, ChangesTopic<Tx>>; publishChange: PublishChange } {
  const events: ChangeEvents = { changed: v.object({ key: v.string(), deleted: v.boolean() }) }
  const topics = new Map<string, Topic<Tx, ChangeEvents>>()
  for (const { name, changes } of collections.values()) {
    if (changes)
      topics.set(name, defineTopic(owner, `replica.${set}.${id}.${name}`, { events, key: ({ key }) => key }))
  }
  return {
    topics,
    async publishChange(tx, { collection, key }, deleted) {
      const { outbox, toMessage } = (topics.get(collection) as Topic<Tx, ChangeEvents>)[INTERNALS]
      await outbox.publish(tx, await toMessage('changed', { key, deleted }))
    },
  }
}
