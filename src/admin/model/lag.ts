import type { MessageState } from './messages.ts'

/** Work that is ready and makes no progress. One subject can have several entries, with different causes. */
export interface Lag {
  readonly kind: 'outbox' | 'consumer' | 'topic' | 'work' | 'schedule' | 'two-phase'
  /** For a consumer, its group. */
  readonly name: string
  /** The topic of a consumer, otherwise null. */
  readonly topic: string | null
  /** The kind and the name as text, such as `saga "checkout"`. */
  readonly subject: string
  /** For how long the oldest item has been ready without progress, except for waits that its code asked for. */
  readonly lagMs: number
  /** One sentence with the cause. It includes the latest error. */
  readonly why: string
  /** True if the work is being retried. */
  readonly isFailing: boolean
  /** If the lagging work is a message, the state under which `Admin.messages` lists it. Otherwise null. */
  readonly messages: MessageState | null
  /** The id of the work item that has waited longest, or null. */
  readonly workId: string | null
}

/** A healthy store stays below this lag. */
export const USUAL_LAG_MS = 30_000

/** Selects the lags that `holdfast status` and the studio's first page explain. */
export function isNoteworthy({ isFailing, lagMs }: Lag): boolean {
  return isFailing || lagMs > USUAL_LAG_MS
}
