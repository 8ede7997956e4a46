import type { Values } from '../../core/diagnostics/async-variable.ts'
import type { ReplayedCode } from '../../store/transaction/enclosing-scope.ts'
import { CodePromises } from './promises/code-promises.ts'
import type { LostReceives } from './promises/lost-receives.ts'

/** A call as the code has written it. */
export interface MadeCall {
  readonly path: string
  readonly method: string
  readonly given: readonly unknown[]
}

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
  /** The calls in the order in which the code has made them, including those that did not run. */
  readonly made: MadeCall[] = []
  /** The calls that did not run, and that may have been meant as cleanup. See calls-not-run.ts. */
  readonly skippedCleanup: { readonly step: string; readonly path: string }[] = []
  readonly promises = new CodePromises()
  /** The saga's function. */
  code: unknown
  /** The async context in which that function runs. */
  context: { readonly replayed: ReplayedCode; readonly values: Values } | undefined
  /** Is told of each step at once, and may delay it. See saga/captured-values.ts. */
  beforeEffect:
    | ((call: {
        readonly position: string
        readonly step: string
        readonly row: unknown
      }) => Promise<void> | undefined)
    | undefined
  /** The error of a write that the function has tried between its calls. */
  refusal: Error | undefined
  /** Undefined until the first `s.receive`. */
  receives: LostReceives | undefined
}
