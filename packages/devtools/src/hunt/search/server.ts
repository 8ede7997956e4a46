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
  /** The rows before each call of `hunt.operation` or each image that this copy has reached, keyed by its name. */
  readonly operations: ReadonlyMap<string, DatabaseState>
  /**
   * The request before which the copy's test is paused. Set only if the copy was told to pause at a specific request.
   */
  readonly pausedCall?: PausedCall | undefined
  /** A second `Server` in the same process, for two calls that work only if they share a process. */
  readonly guest?: Server
  readonly lanes?: { readonly overlaps: number }
  /** Returns the request that a fork of this image sends. The recording cannot tell, because it lacks the body. */
  requestOf?(image: string, into: string | undefined): HttpRequest
  /** Returns the time at which the test has forked this image. */
  timeOf?(image: string): number
  /**
   * Sends a request or calls an operation. In Node and in forks, the clock is `aheadMs` ahead from then on.
   * @param into another image, whose fork then sends this action's request in place of its own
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
