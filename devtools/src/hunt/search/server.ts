import type { DatabaseState } from '../database-state.ts'
import type { Action, DatabaseAddress, HttpRequest } from '../model.ts'
import type { PausedCall } from '../plan/own-test.ts'
import type { Response } from '../protocols/send.ts'
import type { Copy } from './copy.ts'

/**
 * A running copy of the application, to which the search sends recorded calls. For Python and Ruby, each call runs in a
 * fork of an *image*: a test process that waits just before that call.
 */
export interface Server {
  readonly copy: Copy
  /** The rows before each call of `hunt.operation` or of a forked test, by the call's key, such as `settle#2`. */
  readonly operations: ReadonlyMap<string, DatabaseState>
  /**
   * The request before which the copy's test is paused. Set only if the copy was told to pause at a specific request.
   */
  readonly pausedCall?: PausedCall | undefined
  /** A second `Server` in the same process, for two calls that work only if they share a process. */
  readonly guest?: Server
  readonly lanes?: { readonly overlaps: number }
  /**
   * Returns the full request that this forked test sends. The recorded request is not enough, because it lacks the
   * body.
   */
  requestOf?(image: string, into: string | undefined): HttpRequest
  /** Returns the time at which this paused test process was forked. */
  timeOf?(image: string): number
  /**
   * Sends a request or calls an operation. In Node and in forked tests, also moves the clock `aheadMs` ahead of real
   * time.
   *
   * @param into the key of another paused test process, which then sends this action's request instead of its own
   */
  perform(
    action: Pick<Action, 'request' | 'operation' | 'image'>,
    aheadMs: number,
    into?: string,
  ): Promise<{ readonly response?: Response; readonly value?: unknown }>
}

export interface Application {
  readonly database: DatabaseAddress
  readonly servers: readonly [Server, Server]
  readonly signal: AbortSignal
  /** Outside services that the search has tried to reach. */
  readonly blocked: Set<string>
  /** True if calls to some outside service are allowed. */
  readonly hasOutside: boolean
}
