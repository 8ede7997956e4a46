import { CodePromises } from './code-promises.ts'
import type { LostReceives } from './lost-receives.ts'

/**
 * What a run knows about the calls that its code has made, such as `s.step`, beyond their rows in the
 * journal.
 */
export class SagaCalls {
  /** The calls that have not ended, by position. Each promise resolves when its call has ended. */
  readonly open = new Map<string, Promise<unknown>>()
  /** Maps each error that a call has thrown to that call's position. */
  readonly thrownBy = new Map<unknown, string>()
  /**
   * The errors of invalid calls, such as one with a forbidden name. Emptied whenever the code receives the
   * outcome of a valid call, so that a long list reveals an endless loop.
   */
  readonly invalid: unknown[] = []
  readonly promises = new CodePromises()
  /** Undefined until the first `s.receive`. */
  receives: LostReceives | undefined
}
