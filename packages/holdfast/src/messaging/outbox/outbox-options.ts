import * as v from 'valibot'
import type { Logger } from '../../core/diagnostics/log.ts'
import {
  count,
  type EntriesOf,
  flag,
  log,
  oneOf,
  resolveOptions,
  storedName,
} from '../../core/validation/option-schemas.ts'
import { type TopicOptions, type Topics, topicsOption } from '../topics.ts'

export interface OutboxOptions<T extends Topics = Topics> {
  readonly topics?: T | undefined
  /**
   * Whether `publish` accepts topics that are not in `topics`. If `topics` is set, the default is `refuse`,
   * which catches misspelled names. Otherwise it is `allow`.
   */
  readonly otherTopics?: 'allow' | 'refuse' | undefined
  /** Distinguishes several outboxes in one store. Default `default`. */
  readonly name?: string | undefined
  /** The maximum size of a payload as JSON, in UTF-8 bytes. Default 1 MiB. */
  readonly maxPayloadBytes?: number | undefined
  /**
   * PostgreSQL only. If true, sends a NOTIFY after each COMMIT to wake relays in other processes. Those
   * relays need the `listen` option. Default false: they find the messages by polling.
   */
  readonly notify?: boolean | undefined
  /** Receives a warning if notifications fail. */
  readonly log?: Logger | undefined
}

const outboxEntries = {
  topics: v.optional(topicsOption),
  otherTopics: v.optional(oneOf('allow', 'refuse')),
  name: v.optional(storedName(100), 'default'),
  maxPayloadBytes: v.optional(count(1, 268_435_456), 1_048_576),
  notify: v.optional(flag, false),
  log,
} satisfies EntriesOf<OutboxOptions>

const Options = v.object(outboxEntries)

/** @throws CONFIG_INVALID */
export function resolveOutboxOptions(given: OutboxOptions) {
  const { topics, ...options } = resolveOptions('createOutbox', Options, given)
  return {
    ...options,
    otherTopics: options.otherTopics ?? (topics === undefined ? 'allow' : 'refuse'),
    topics: topics ?? new Map<string, TopicOptions>(),
  }
}

export type ResolvedOutboxOptions = ReturnType<typeof resolveOutboxOptions>
