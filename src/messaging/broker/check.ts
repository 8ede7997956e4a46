import * as v from 'valibot'
import { type Check, isName } from '../../core/validation/arguments.ts'
import {
  count,
  type EntriesOf,
  flag,
  oneOf,
  resolveOptions,
  storedName,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import type { Message, StoredPosition, SubscribeOptions } from './broker.ts'

const TopicSchema = v.object({ topic: storedName() })
const GroupSchema = v.object({ topic: storedName(), group: storedName() })

export function resolveTopicOptions(subject: string, options: unknown): v.InferOutput<typeof TopicSchema> {
  return resolveOptions(subject, TopicSchema, options)
}

export function resolveGroupOptions(subject: string, options: unknown): v.InferOutput<typeof GroupSchema> {
  return resolveOptions(subject, GroupSchema, options)
}

/** Returns the schema of an adapter's `prefix` option. `characters` describes `pattern` in error messages. */
export function prefixSchema(pattern: RegExp, characters: string) {
  return valueThat<string>(
    `a string of 1 to 40 ${characters}`,
    (value) => typeof value === 'string' && pattern.test(value),
  )
}

/** Throws CONFIG_INVALID if the options of `subscribe` are invalid. */
export function checkSubscription(options: SubscribeOptions, partitions = 2 ** 31): void {
  const Options = v.object({
    topic: storedName(),
    group: storedName(),
    partition: count(0, partitions - 1),
    prefetch: count(1, 65_535),
    from: v.optional(oneOf('earliest', 'latest')),
    storeMark: v.optional(storedName()),
    mayDecodeId: v.optional(flag),
    stored: v.optional(valueThat<StoredPosition>('a position', (value) => typeof value === 'object')),
  } satisfies EntriesOf<SubscribeOptions>)
  resolveOptions('broker.subscribe', Options, options)
}

/** Returns `true` if the message is valid, or else a description of the first problem. */
export function checkMessage(message: Message): Check {
  const { id, topic, key, payload, headers } = message
  const checks = [
    isName('id', id, 1_000),
    isName('topic', topic),
    key === null || key === '' || isName('key', key, 1_000),
    isStorableText('payload', payload),
    ...Object.entries(headers).flatMap(([name, value]) => [
      isName('a header name', name, 1_000),
      isStorableText('a header value', value),
    ]),
  ]
  return checks.find((check) => check !== true) ?? true
}

function isStorableText(name: string, value: unknown): Check {
  if (typeof value !== 'string') return `${name} must be a string`
  if (value.includes('\0')) return `${name} must not contain a NUL character`
  return value.isWellFormed() || `${name} must not contain an unpaired surrogate`
}
