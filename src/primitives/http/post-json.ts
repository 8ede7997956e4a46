/**
 * The HTTP client for steps, events and replicas. It does not trust the other side:
 *
 * - It follows no redirect, which would send the body and the credentials to another address.
 * - It stops reading at a size limit, which applies after decompression.
 * - One timeout covers connecting, sending and reading. It replaces the runtime's own limits for a silent server.
 * - Its errors contain no header value, credentials or query, and it hides the token if a failure quotes it.
 */

import type { TraceHeaders } from '../../core/context/trace.ts'
import { asOwnWork } from '../../core/diagnostics/channels.ts'
import { errorText } from '../../core/errors/error-text.ts'
import { type HttpAddress, withoutToken } from '../../core/text/secrets.ts'
import { linkSignals } from '../../core/time/abort.ts'
import { systemClock } from '../../core/time/clock.ts'
import { after } from '../../core/time/timer.ts'
import { readBody } from '../../core/validation/read-body.ts'
import { isConnectFailure, isUnreachable, type Progress, trackProgress } from './connect-failures.ts'

interface PostOptions {
  /** JSON text. */
  readonly body: string
  readonly headers?: Readonly<Record<string, string>> | undefined
  readonly trace?: TraceHeaders | undefined
  readonly timeoutMs: number
  readonly maxAnswerBytes: number
  readonly signal?: AbortSignal | undefined
  readonly fetch?: typeof fetch | undefined
}

export interface HttpAnswer {
  /** The HTTP status, which may be a redirect or an error. */
  readonly status: number
  readonly headers: Headers
  /** Empty if the status reports a failure and the body exceeds the limit, as a proxy's error page may. */
  readonly text: string
}

/**
 * Sends one POST request and reads the response. The caller checks the status and the text.
 * @throws NoAnswerError if no complete response arrives within the limits, or if `signal` aborts
 */
export async function postJson(address: HttpAddress, options: PostOptions): Promise<HttpAnswer> {
  const { body, trace, timeoutMs, maxAnswerBytes, signal, fetch: send = globalThis.fetch } = options
  const call = linkSignals(signal)
  // The timer of `AbortSignal.timeout` cannot be cancelled, and would keep the caller's async context in memory.
  const alarm = after(systemClock, timeoutMs, () =>
    call.abort(new DOMException('The operation was aborted due to timeout', 'TimeoutError')),
  )
  const progress: Progress = { stage: 'unknown' }
  try {
    const headers = mergeHeaders(trace ?? {}, address.headers, options.headers ?? {}, JSON_HEADERS)
    const post = () =>
      send(address.url, {
        method: 'POST',
        headers,
        body,
        redirect: 'manual',
        signal: call.signal,
        timeout: false, // for Bun; `trackProgress` does the same for Node
      } as RequestInit)
    // If the request already has trace headers, suppress tracing. An instrumented `fetch` would append a
    // second `traceparent`, and the receiver would then discard both.
    const response = await trackProgress(progress, () => (trace === undefined ? post() : asOwnWork(post)))
    const bytes = await readBody(response, maxAnswerBytes)
    if (bytes === undefined && response.ok)
      throw new Error(`the response has more than ${maxAnswerBytes} bytes`)
    const token = response.ok ? undefined : headers.authorization?.replace(/^\w+ /, '')
    const text = withoutToken(new TextDecoder().decode(bytes), token)
    return { status: response.status, headers: response.headers, text }
  } catch (error) {
    const cause = progress.connection?.rejection ?? error
    throw new NoAnswerError(address, cause, call.signal.aborted && progress.stage === 'connecting')
  } finally {
    alarm.cancel()
    call.unlink()
  }
}

export class NoAnswerError extends Error {
  /** True if the server could not be reached. */
  readonly isUnavailable: boolean
  /** True if the server has certainly not received the request. */
  readonly isUnsent: boolean
  /** True if the server has closed the connection. It may have done so while the connection was idle. */
  readonly isClosed: boolean

  constructor({ shown }: HttpAddress, thrown: unknown, isConnectTimeout: boolean) {
    // `fetch` wraps the network error in a TypeError that only says "fetch failed".
    const reason: NodeJS.ErrnoException = Object((thrown as Error | undefined)?.cause ?? thrown)
    const cause = (thrown as Error | undefined)?.name === 'TypeError' ? reason : thrown
    const problem = isConnectTimeout ? 'could not connect in time' : errorText(cause, 'causes')
    super(
      `no response from ${shown}: ${problem || reason.code || reason.name || 'aborted'}`,
      isConnectTimeout ? {} : { cause },
    )
    // A timeout while connecting counts as an outage, but only a connection error proves that nothing was
    // sent.
    this.isUnsent = isConnectFailure(reason)
    this.isUnavailable = this.isUnsent || isConnectTimeout || isUnreachable(reason)
    this.isClosed = CLOSED.has(reason.code)
  }
}

const JSON_HEADERS = { 'content-type': 'application/json', accept: 'application/json' }

const CLOSED: ReadonlySet<unknown> = new Set(['ECONNRESET', 'EPIPE', 'UND_ERR_SOCKET'])

/** A later header replaces an earlier header of the same name, regardless of case. */
function mergeHeaders(...groups: Readonly<Record<string, string>>[]): Record<string, string> {
  const merged = new Headers()
  for (const [name, value] of groups.flatMap((group) => Object.entries(group))) {
    try {
      merged.set(name, value)
    } catch {
      // Do not rethrow the original error, because it quotes the value, which may be a token.
      throw new Error(`the header ${JSON.stringify(name)} has a character that HTTP does not allow`)
    }
  }
  return Object.fromEntries(merged)
}
