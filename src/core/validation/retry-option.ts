import * as v from 'valibot'
import type { Backoff } from '../time/backoff.ts'
import { count, durationMs, type EntriesOf, isAtMost } from './option-schemas.ts'

/**
 * The `retry` option, which has the same shape everywhere. If you set only one of the two delays and it
 * conflicts with the other's default, that default is adjusted.
 */
export interface RetryOptions extends Backoff {
  /** The number of attempts, including the first. After the last one, a message becomes a dead letter. */
  readonly maxAttempts: number
}

interface RetrySchemaOptions<More> {
  readonly defaults: RetryOptions
  /** The largest valid value of `maxAttempts`. */
  readonly attemptsLimit: number
  /** Additional options that only this caller's `retry` accepts. */
  readonly more?: More
}

type Given = { [Name in keyof RetryOptions]?: number | undefined }
type Resolved<More extends v.ObjectEntries> = RetryOptions & v.InferOutput<v.ObjectSchema<More, undefined>>
type RetrySchema<More extends v.ObjectEntries> = v.OptionalSchema<
  v.GenericSchema<Given, Resolved<More>>,
  Given
>

/** Returns the schema of a `retry` option. */
export function retryOption<More extends v.ObjectEntries = Record<never, never>>({
  defaults,
  attemptsLimit,
  more,
}: RetrySchemaOptions<More>): RetrySchema<More> {
  const entries = {
    maxAttempts: v.optional(count(1, attemptsLimit), defaults.maxAttempts),
    initialDelayMs: v.optional(durationMs()),
    maxDelayMs: v.optional(durationMs()),
  } satisfies EntriesOf<RetryOptions>
  const schema = v.optional(
    v.pipe(
      v.object({ ...entries, ...more }),
      isAtMost('initialDelayMs', 'maxDelayMs'),
      v.transform(({ initialDelayMs, maxDelayMs, ...others }) => ({
        ...others,
        initialDelayMs: initialDelayMs ?? Math.min(defaults.initialDelayMs, maxDelayMs ?? Infinity),
        maxDelayMs: maxDelayMs ?? Math.max(defaults.maxDelayMs, initialDelayMs ?? 0),
      })),
    ),
    {},
  )
  return schema as unknown as RetrySchema<More>
}
