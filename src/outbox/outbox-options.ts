import * as v from 'valibot'
import type { Logger } from '../core/log.ts'
import {
  count,
  type EntriesOf,
  flag,
  log,
  oneOf,
  resolveOptions,
  storedName,
  valueThat,
} from '../core/option-schemas.ts'
import { isSchema } from '../core/options.ts'
import type { StandardSchemaV1 } from '../core/standard-schema.ts'
import type { TopicOptions, Topics } from './message.ts'

export interface OutboxOptions<T extends Topics = Topics> {
  readonly topics?: T | undefined
  /**
   * What `publish` does with a topic that is not in `topics`. Default: `refuse` if `topics` is given, because the name may
   * be misspelled, else `allow`.
   */
  readonly otherTopics?: 'allow' | 'refuse' | undefined
  /** Distinguishes several outboxes in one store. Default `default`. */
  readonly name?: string | undefined
  /** Limit of one payload as JSON, in UTF-8 bytes. Default 1 MiB. */
  readonly payloadLimitBytes?: number | undefined
  /**
   * PostgreSQL: notifies relays with `listen` in other processes of each commit. The NOTIFY follows the COMMIT, outside of
   * the transaction. Default false: other processes find the messages by polling.
   */
  readonly notify?: boolean | undefined
  /** Receives a warning if notifications fail. */
  readonly log?: Logger | undefined
}

const topicEntries = {
  schema: v.optional(
    valueThat<StandardSchemaV1>('a Standard Schema, such as one of zod, valibot or arktype', (value) => {
      return isSchema('schema', value as StandardSchemaV1) === true
    }),
  ),
  onFailure: v.optional(oneOf('block', 'skip')),
  order: v.optional(oneOf('publish', 'commit')),
  attemptsMax: v.optional(count(1, 1_000_000)),
} satisfies EntriesOf<TopicOptions>

const Topic = v.strictObject(topicEntries, ({ expected }) =>
  expected === 'never'
    ? `is not an option (known: ${Object.keys(topicEntries).join(', ')})`
    : 'must be an object',
)

const Options = v.object({
  topics: v.optional(v.record(storedName(), Topic, 'must be an object')),
  otherTopics: v.optional(oneOf('allow', 'refuse')),
  name: v.optional(storedName(100), 'default'),
  payloadLimitBytes: v.optional(count(1, 268_435_456), 1_048_576),
  notify: v.optional(flag, false),
  log,
} satisfies EntriesOf<OutboxOptions>)

/** @throws CONFIG_INVALID */
export function resolveOutboxOptions(given: OutboxOptions) {
  const { topics, ...options } = resolveOptions('createOutbox', Options, given)
  return {
    ...options,
    otherTopics: options.otherTopics ?? (topics === undefined ? 'allow' : 'refuse'),
    topics: new Map<string, TopicOptions>(Object.entries((topics ?? {}) as Topics)),
  }
}

export type ResolvedOutboxOptions = ReturnType<typeof resolveOutboxOptions>
