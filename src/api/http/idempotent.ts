import * as v from 'valibot'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isFunction } from '../../core/validation/arguments.ts'
import {
  count,
  durationMs,
  type EntriesOf,
  flag,
  functionOf,
  resolveOptions,
} from '../../core/validation/option-schemas.ts'
import { isUnread, readBody } from '../../core/validation/read-body.ts'
import { refuseNesting } from '../../store/orm/application-tx.ts'
import { isolation } from '../../store/transaction/transaction-options.ts'
import type { Holdfast } from '../holdfast.ts'
import { internalsOf } from '../internals.ts'
import { inStore, isScope, NESTED_KEY, type OnceOptions, runOnce } from '../once.ts'
import { isMalformedBody, problem, withWatchedParsers } from './client-errors.ts'
import { fingerprintOf } from './request-fingerprint.ts'

export interface IdempotentOptions<Context> extends Pick<OnceOptions, 'isolation' | 'timeoutMs'> {
  /**
   * Returns the authenticated owner of the request, such as a user id. Each owner has its own keys. This
   * function also runs before a replay, so throw here if the caller must not see the response.
   */
  readonly scope: (request: Request, context: Context) => string | PromiseLike<string>
  /** If false, a request without a key runs in a plain transaction. By default it gets status 400. */
  readonly required?: boolean | undefined
  /** A larger request gets status 413. Default 1,000,000. */
  readonly maxPayloadBytes?: number | undefined
}

const Options = v.object({
  scope: functionOf<IdempotentOptions<unknown>['scope']>(),
  required: v.optional(flag, true),
  maxPayloadBytes: v.optional(count(0, 1_000_000_000), 1_000_000),
  isolation: v.optional(isolation),
  timeoutMs: v.optional(durationMs()),
} satisfies EntriesOf<IdempotentOptions<unknown>>)

/** Accepts whatever a framework passes. Unlike `unknown`, it also lets a caller omit the argument. */
// biome-ignore lint/suspicious/noConfusingVoidType: only void makes a parameter optional
type AnyContext = void | NonNullable<unknown> | null

interface StoredResponse {
  readonly status: number
  readonly headers: [string, string][]
  readonly body: Uint8Array
}

/** Carries a response with an error status out of the transaction, which therefore rolls back. */
class Refusal {
  readonly response: Response

  constructor(response: Response) {
    this.response = response
  }
}

/**
 * Returns a route that runs `handler` once per `Idempotency-Key`, in a transaction of your library. A retry
 * receives the stored response with the header `Idempotent-Replayed: true`, and without `Set-Cookie`.
 *
 * If `handler` throws or returns a status of 400 or above, its writes roll back and nothing is stored, so the
 * client can retry with the same key. The route itself responds with:
 * - 400 if the key is missing or malformed, or if `handler` lets an error of `request.json()` or `request.formData()` escape;
 * - 409 while the first request with this key is still running;
 * - 410 if an operator has erased the stored response;
 * - 422 if the key was used with another method, path, query or body. JSON and forms are compared by content.
 *
 * The route is a function from `Request` to `Response`, as Next.js and Hono expect. Its second argument is
 * passed to `scope` and `handler`. For Express, Fastify and NestJS, wrap it in `toNodeHandler`.
 *
 * @throws CONFIG_INVALID if an option is invalid, or other code has read the body
 * @see IETF, "The Idempotency-Key HTTP Header Field" (draft-ietf-httpapi-idempotency-key-header)
 * @example
 * ```ts
 * export const POST = idempotent(hf, { scope: (request) => userOf(request) }, async (tx, request) => {
 *   const order = await createOrder(tx, await request.json())
 *   return Response.json(order, { status: 201 })
 * })
 * ```
 */
export function idempotent<Tx, Context = AnyContext>(
  hf: Holdfast<Tx>,
  options: IdempotentOptions<Context>,
  handler: (tx: Tx, request: Request, context: Context) => Response | PromiseLike<Response>,
): (request: Request, context: Context) => Promise<Response> {
  const internals = internalsOf('idempotent', hf)
  const { scope, required, maxPayloadBytes, ...settings } = resolveOptions(
    'idempotent',
    Options,
    options as IdempotentOptions<unknown>,
  )
  checkArguments('idempotent', isFunction('the handler', handler))

  async function respond(request: Request, context: Context): Promise<Response> {
    const header = request.headers.get('idempotency-key')
    if (header === null && required) return problem(400, 'Idempotency-Key is missing')
    const key = header === null ? null : parseKey(header)
    if (key === undefined)
      return problem(400, 'Idempotency-Key must be one string of 1 to 255 ASCII characters')
    const owner = await scope(request, context)
    checkArguments(
      'idempotent',
      typeof owner === 'string' && owner !== ''
        ? isScope('the result of scope()', owner)
        : 'scope must return the owner of the request',
    )
    refuseNesting('idempotent', internals.store, NESTED_KEY)
    checkArguments('idempotent', isUnread(request))
    const body = await readBody(request, maxPayloadBytes).catch(() => null)
    if (body === null) return problem(400, 'The body of the request is incomplete')
    if (body === undefined) return problem(413, `The request has more than ${maxPayloadBytes} bytes`)

    let cookies: string[] = []
    async function work(tx: Tx): Promise<StoredResponse> {
      const response = await handler(tx, withBody(request, body as Uint8Array), context)
      checkArguments(
        'idempotent',
        typeof response?.status === 'number' || 'the handler must return a Response',
      )
      if (response.status >= 400) throw new Refusal(response)
      cookies = response.headers.getSetCookie()
      const headers = [...response.headers].filter(([name]) => name !== 'set-cookie')
      return { status: response.status, headers, body: new Uint8Array(await response.arrayBuffer()) }
    }
    const { result, isReplay } =
      key === null
        ? { result: await hf.transaction(work, settings), isReplay: false }
        : await runOnce(
            { scope: owner, idempotencyKey: key, input: fingerprintOf(request, body) },
            inStore(internals.store, work, settings),
            { chosenBy: 'client', retentionMs: internals.onceRetentionMs },
          )
    const more: [string, string][] = isReplay
      ? [['idempotent-replayed', 'true']]
      : cookies.map((cookie) => ['set-cookie', cookie])
    return new Response(result.body.length === 0 ? null : result.body, {
      status: result.status,
      headers: [...result.headers, ...more],
    })
  }

  return (request, context) => respond(request, context).catch(responseTo)
}

function responseTo(error: unknown): Response {
  if (error instanceof Refusal) return error.response
  if (isMalformedBody(error)) return problem(400, 'The body of the request cannot be parsed')
  if (isHoldfastError(error, 'IDEMPOTENCY_KEY_REUSED')) return problem(422, 'Idempotency-Key is already used')
  if (isHoldfastError(error, 'IDEMPOTENCY_KEY_IN_USE'))
    return problem(409, 'A request is outstanding for this Idempotency-Key')
  if (isHoldfastError(error, 'DATA_ERASED')) return problem(410, 'The stored response was erased')
  throw error
}

/**
 * The draft wants a quoted string (RFC 9651). Most clients omit the quotes, so both forms are the same key.
 */
function parseKey(header: string): string | undefined {
  const quoted = /^"((?:[ !#-[\]-~]|\\["\\])+)"$/.exec(header)?.[1]?.replace(/\\(.)/g, '$1')
  const key = quoted ?? /^[!#-+\--~]+$/.exec(header)?.[0]
  return key !== undefined && key.length <= 255 ? key : undefined
}

/** Each attempt of the transaction needs a request whose body is unread. */
function withBody({ url, method, headers, signal }: Request, body: Uint8Array): Request {
  return withWatchedParsers(
    new Request(url, { method, headers, signal, body: body.length === 0 ? null : body }),
  )
}
