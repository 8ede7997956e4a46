import * as v from 'valibot'
import { isObject, isSchema } from './arguments.ts'
import { count, type EntriesOf, oneOf, resolveOptions, storedName, valueThat } from './option-schemas.ts'
import type { StandardSchemaV1 } from './standard-schema.ts'

export interface TopicOptions {
  /** A Standard Schema (zod, valibot, arktype). `publish` accepts its input, and handlers receive its output. */
  readonly schema?: StandardSchemaV1
  /**
   * The treatment of later messages of a key while one fails, in the relay or in a consumer. `block` (default): they wait,
   * which keeps the order. `skip`: they overtake it.
   */
  readonly onFailure?: 'block' | 'skip'
  /**
   * `publish` (default): messages of concurrent transactions have no order. `commit`: publishing locks the key until
   * COMMIT, so that the messages of a key are published in the order of the commits.
   */
  readonly order?: 'publish' | 'commit'
  /** Attempts of the relay, and of each consumer, before a message becomes a dead letter. Default: their `retry.attemptsMax`. */
  readonly attemptsMax?: number
}

export type Topics = Readonly<Record<string, TopicOptions>>

/** The name of a declared topic. Any string if no topics are declared. */
export type TopicName<T extends Topics> = keyof T & string

/**
 * Declares topics once, for publishers and consumers. Returns `topics` with their names and payloads as types.
 * @throws CONFIG_INVALID with all problems
 */
export function defineTopics<const T extends Topics>(topics: T): T {
  resolveOptions('defineTopics', v.object({ topics: topicsOption }), { topics })
  return topics
}

const topicEntries = {
  schema: v.optional(
    valueThat<StandardSchemaV1>(
      'a Standard Schema, such as one of zod, valibot or arktype',
      (value) => isSchema('schema', value) === true,
    ),
  ),
  onFailure: v.optional(oneOf('block', 'skip')),
  order: v.optional(oneOf('publish', 'commit')),
  attemptsMax: v.optional(count(1, 1_000_000)),
} satisfies EntriesOf<TopicOptions>

const Topic = v.strictObject(topicEntries, ({ expected }) =>
  expected === 'never'
    ? `is not an option (known: ${Object.keys(topicEntries).join(', ')})`
    : 'must be an object',
) as v.GenericSchema<TopicOptions>

/** Resolves to a Map, because a topic may be called "constructor". */
export const topicsOption = v.pipe(
  valueThat<Topics>('an object', (topics) => isObject('topics', topics) === true),
  v.transform((topics) => new Map(Object.entries(topics))),
  v.map(storedName(), Topic),
)
