import * as v from 'valibot'
import { isObject, isSchema } from '../core/validation/arguments.ts'
import { count, type EntriesOf, oneOf, storedName, valueThat } from '../core/validation/option-schemas.ts'
import type { StandardSchemaV1 } from '../core/validation/standard-schema.ts'

export interface TopicOptions {
  /** A Standard Schema (zod, valibot, arktype). `publish` accepts its input; handlers receive its output. */
  readonly schema?: StandardSchemaV1
  /**
   * Decides whether a failing message delays later messages with the same key, in relays and consumers.
   * `block` (the default) makes them wait, which preserves the order. `skip` lets them continue.
   */
  readonly onFailure?: 'block' | 'skip'
  /**
   * With `publish` (the default), messages of concurrent transactions have no defined order. With `commit`,
   * publishing locks the key until COMMIT, so messages with the same key are sent in commit order.
   */
  readonly order?: 'publish' | 'commit'
  /**
   * The number of failed attempts after which a message becomes a dead letter. Overrides `retry.maxAttempts`
   * of the relay and of each consumer.
   */
  readonly maxAttempts?: number
}

export type Topics = Readonly<Record<string, TopicOptions>>

/** The name of a declared topic. Any string if no topics are declared. */
export type TopicName<T extends Topics> = keyof T & string

const topicEntries = {
  schema: v.optional(
    valueThat<StandardSchemaV1>(
      'a Standard Schema, for example from zod, valibot or arktype',
      (value) => isSchema('schema', value) === true,
    ),
  ),
  onFailure: v.optional(oneOf('block', 'skip')),
  order: v.optional(oneOf('publish', 'commit')),
  maxAttempts: v.optional(count(1, 1_000_000)),
} satisfies EntriesOf<TopicOptions>

const Topic = v.strictObject(topicEntries, ({ expected }) =>
  expected === 'never'
    ? `is not an option (known: ${Object.keys(topicEntries).join(', ')})`
    : 'must be an object',
) as v.GenericSchema<TopicOptions>

/** Converts the topics to a Map. With a plain object, a topic named "constructor" would be unsafe. */
export const topicsOption = v.pipe(
  valueThat<Topics>('an object', (topics) => isObject('topics', topics) === true),
  v.transform((topics) => new Map(Object.entries(topics))),
  v.map(storedName(), Topic),
)
