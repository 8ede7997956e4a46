import type { DatabaseState } from '../database-state.ts'
import type { Action, DatabaseAddress, HttpRequest } from '../model.ts'
import type { PausedCall } from '../plan/own-test.ts'
import type { Response } from '../protocols/send.ts'
import type { Copy } from './copy.ts'

/** A running copy of the application. */
export interface Server {
  readonly copy: Copy
  /** The rows before each operation or image that the copy has reached. */
  readonly operations: ReadonlyMap<string, DatabaseState>
  /** The request at which the copy is paused, if its entry has named one. */
  readonly pausedCall?: PausedCall | undefined
  /** Runs a second call in the process of this copy. */
  readonly guest?: Server
  readonly lanes?: { readonly overlaps: number }
  /** Returns the request that a fork sends for this action. The recording lacks its body. */
  requestOf?(image: string, into: string | undefined): HttpRequest
  /** Returns the time at which a test has left this image. */
  timeOf?(image: string): number
  /**
   * Sends a request or calls an operation. In Node and in forks, the clock is `aheadMs` ahead from then on.
   * @param into the image whose test sends a moved request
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
