import { CodePromises } from './code-promises.ts'
import type { LostReceives } from './lost-receives.ts'

/** What a run knows about the calls that its code has made, such as `s.step`, beyond their rows in the journal. */
export class SagaCalls {
  /** The work of the calls that have not ended, by position. */
  readonly open = new Map<string, Promise<unknown>>()
  /** Maps each error that a call has thrown to that call's position. */
  readonly thrownBy = new Map<unknown, string>()
  /** The errors of the calls that were invalid since the code last received the outcome of a valid one. */
  readonly invalid: unknown[] = []
  readonly promises = new CodePromises()
  /** Undefined until the first `s.receive`. */
  receives: LostReceives | undefined
}
