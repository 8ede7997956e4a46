import type { Supervisor } from '../../primitives/callback/run-application-code.ts'
import type { Store } from '../../store/store.ts'
import type { ResolvedPolicy } from '../attempts/retry-policy.ts'
import type { AttemptContext } from '../attempts/single-attempt.ts'
import type { CallRow } from '../rows/rows.ts'

/** How to compensate or confirm a call. */
export interface Reversal {
  readonly policy: ResolvedPolicy
  readonly timeoutMs: number
  /** The stores on which each attempt opens a transaction. */
  readonly stores?: readonly Store[]
  /** If true, a call with an unknown outcome is compensated in the background while the item continues. */
  readonly compensateLater: boolean
  /** True if no barrier protects the call. A late attempt can then take effect after the compensation. */
  readonly lacksBarrier: boolean
  /**
   * If true, a call that turns out to have succeeded keeps its effect, and is not marked as compensated.
   * `prepare` finds that out. Used for a child that must not be reversed.
   */
  readonly keepsResult?: boolean
  readonly phase: 'compensate' | 'cancel'
  /**
   * The encoded value that an attempt returned after it was aborted. It is passed to the compensation as
   * `result`.
   */
  lateResult?: string | null
  /**
   * The call's compensation, if it has one. `result` is undefined if no attempt has returned. If the
   * compensation writes the journal row in its own transaction, it must return that row.
   */
  readonly compensate:
    | ((
        context: AttemptContext,
        result: unknown,
        row: CallRow,
        supervisor: Supervisor,
      ) => Promise<CallRow | undefined>)
    | undefined
  /**
   * Runs before `compensate`, without a timeout. Returns the `result` for `compensate`, or false to skip `compensate`.
   */
  readonly prepare?: (row: CallRow) => Promise<false | { readonly result: unknown }>
  readonly confirm?: (context: AttemptContext, result: unknown) => unknown
}
