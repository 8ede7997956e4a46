import * as v from 'valibot'
import { parseHttpAddress } from '../../../core/text/secrets.ts'
import { isUrl } from '../../../core/validation/arguments.ts'
import { durationMs, functionOf, resolveOptions, valueThat } from '../../../core/validation/option-schemas.ts'
import {
  headersOption,
  ReturnedHeaders,
  resolveCredentials,
  withoutHeaders,
} from '../../../primitives/http/credentials.ts'
import { type NoAnswerError, postJson } from '../../../primitives/http/post-json.ts'
import { PEER_MESSAGE_BYTES_MAX, type PeerLink } from '../peer-link.ts'
import { isTooLarge } from './message-size.ts'

const HttpPeerOptions = v.object({
  /** The address at which the peer's application calls `handlePeerRequest`. */
  url: valueThat<string>('an absolute URL', (value) => isUrl('url', value) === true),
  /**
   * Headers to send with each request, for example for authentication, or a function that returns them within
   * `timeoutMs`. If it throws, the request fails, and replication tries again later. Default: none.
   */
  headers: headersOption,
  /** The timeout for one request. Default 30,000. */
  timeoutMs: v.optional(durationMs(), 30_000),
  /** Sends the requests. Default: the global `fetch`. */
  fetch: v.optional(functionOf<typeof fetch>()),
})
export type HttpPeerOptions = v.InferInput<typeof HttpPeerOptions>

/**
 * Creates a link that sends each request to the peer as an HTTP POST. It follows no redirect, and reads at
 * most 64 MiB of a response. If the peer closes the connection, it sends the request once more.
 * @throws CONFIG_INVALID
 * @example
 * ```ts
 * const paris = httpPeer({ url: 'https://paris.example/replica', headers: { authorization: 'Bearer …' } })
 * ```
 */
export function httpPeer(options: HttpPeerOptions): PeerLink {
  const { url, ...request } = resolveOptions('httpPeer', HttpPeerOptions, options)
  const address = parseHttpAddress(url)
  return {
    async ask(question, { signal }) {
      const body = JSON.stringify(question)
      const { value: headers = {}, timeoutMs } = await resolveCredentials(
        'headers',
        request.headers,
        ReturnedHeaders,
        { ...request, signal },
        (...problem) => new Error(...problem),
      )
      const post = () =>
        postJson(address, {
          ...request,
          headers,
          timeoutMs,
          body,
          maxAnswerBytes: PEER_MESSAGE_BYTES_MAX,
          signal,
        })
      // A server may close an idle connection just as it is reused. Every request is safe to repeat (RFC 9112, 9.3.1).
      const { status, text } = await post().catch((error: NoAnswerError) => {
        if (!error.isClosed) throw error
        return post()
      })
      if (status < 200 || status > 299)
        throw new Error(`the peer returned HTTP ${status}: ${withoutHeaders(text, headers).slice(0, 300)}`)
      if (isTooLarge(text)) throw new Error("the peer's response has too many values")
      return JSON.parse(text)
    },
  }
}
