import type { Content, ErrorView } from './content.ts'
import type { TextFilter } from './lists.ts'

export interface DeadLetterViewFilter extends TextFilter {
  /** Selects only these items. Default: any. */
  readonly ids?: readonly string[]
  /** `outbox/<name>` or `inbox/<group>`. Default: any. */
  readonly source?: string
  /** The name of the topic. Default: any. */
  readonly topic?: string
  /** A value of `FailureGroup.cause`. Default: any. */
  readonly cause?: string
  /** The key of the message. Default: any. */
  readonly key?: string
  /** The minimum age of the dead letter. Default: any age. */
  readonly olderThanMs?: number
  /**
   * An id or a key, or a text to find in the message id, key, reason or payload. For a partial match, the other
   * filters apply first, and only the newest 10,000 remaining rows are searched. Default: none.
   */
  readonly search?: string
}

export interface DeadLetterSummary {
  readonly id: string
  readonly source: string
  readonly topic: string
  readonly key: string | null
  readonly messageId: string
  readonly cause: string
  /** The innermost cause of the last failure, in one line. */
  readonly reason: string
  readonly attempts: number
  readonly failedAtMs: number
  /** True if an operator has requested a retry that the consumer has not run yet. */
  readonly retryRequested: boolean
  /** True if the consumer has handled a newer message of the key. A retry may then overwrite its result. */
  readonly isOvertaken: boolean
}

export interface DeadLetterDetails extends DeadLetterSummary {
  readonly publishedAtMs: number | null
  readonly error: ErrorView
  /** The schema validation errors, with paths such as `$.items[0].price`. */
  readonly issues: readonly { readonly path: string; readonly message: string }[]
  readonly payload: Content
  readonly headers: Content
}
