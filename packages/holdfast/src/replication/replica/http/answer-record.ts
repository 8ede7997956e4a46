import * as v from 'valibot'
import { parseIfMatch } from '../../../concurrency/optimistic/etag.ts'
import { HoldfastError, isHoldfastError } from '../../../core/errors/errors.ts'
import { checkArguments, hasMethods, isText } from '../../../core/validation/arguments.ts'
import {
  durationMs,
  flag,
  objectWith,
  resolveOptions,
  storedName,
  valueThat,
} from '../../../core/validation/option-schemas.ts'
import { isStore } from '../../../store/arguments.ts'
import type { Store } from '../../../store/store.ts'
import type { FoundRecord } from '../read.ts'
import type { Replica } from '../replica.ts'
import type { Change } from '../write.ts'
import { etagOf, matches, readIfMatch } from './etag.ts'

/** An HTTP request in a form that is independent of the web framework. `body` is raw text or parsed JSON. */
export interface RecordRequest {
  readonly method: string
  readonly key: string
  header(name: string): string | undefined
  readonly body?: { readonly text: string } | { readonly json: unknown }
}

export interface RecordAnswer {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  /** The response body as JSON. It is empty for a HEAD request, and for status 204 or 304. */
  readonly body: string
}

const RecordEndpoint = v.object({
  replica: objectWith<Replica>('a replica', 'put', 'get', 'staleness'),
  store: valueThat<Store>('a store', (value) => isStore(value) === true),
  collection: storedName(100),
  /** How long to wait for this replica to catch up with the client's ETag. Default 2,000. */
  waitTimeoutMs: v.optional(durationMs({ min: 0 }), 2_000),
  /** Allows writes without `If-Match` to overwrite a record. By default, they get status 428. */
  allowBlind: v.optional(flag, false),
})
export type RecordEndpoint = v.InferInput<typeof RecordEndpoint>

type Endpoint = v.InferOutput<typeof RecordEndpoint>

/**
 * Handles GET, HEAD, PUT and DELETE of one record. The ETag is the record's context, and still matches after
 * a compressing proxy has changed it. An invalid request results in an error status, not in an exception.
 *
 * GET returns 200 with the value, 300 with `{ values }` if there are siblings, 404, or 304 if `If-None-Match`
 * matches. If `Replica-Context` contains an ETag, the result is at least as new as that ETag. A replica that
 * is still behind after `waitTimeoutMs` returns 503.
 *
 * PUT and DELETE replace the versions in `If-Match`. An outdated tag gets 412 or creates a sibling, depending
 * on the collection's `onStale`. `If-None-Match: *` creates a record.
 * @see RFC 9110, sections 13.1.1, 13.1.2, 13.2 and 15.4.1; RFC 6585, section 3
 */
export async function handleRecordRequest(
  given: RecordEndpoint,
  request: RecordRequest,
): Promise<RecordAnswer> {
  const endpoint = resolveOptions('handleRecordRequest', RecordEndpoint, given)
  checkArguments(
    'handleRecordRequest',
    hasMethods('request', request, 'a request object', 'header'),
    isText('method', request?.method),
  )
  const { replica } = endpoint
  const isHead = request.method === 'HEAD'
  const answer = await (isHead || request.method === 'GET' ? read : answerWrite)(endpoint, request).catch(
    errorResponse,
  )
  // If the store is unavailable, the staleness is unknown.
  const staleness = await replica.staleness().catch(() => undefined)
  const headers = { replica: replica.id, 'replica-stale-ms': String(staleness?.staleMs ?? 'unknown') }
  return {
    status: answer.status,
    headers: { ...answer.headers, ...headers },
    body: isHead ? '' : answer.body,
  }
}

async function read(
  { replica, store, collection, waitTimeoutMs }: Endpoint,
  { key, header }: RecordRequest,
): Promise<RecordAnswer> {
  const seen = readIfMatch(header('replica-context'))
  const found = await replica.get(
    store,
    collection,
    key,
    seen.kind === 'context' ? { atLeast: seen.context, waitTimeoutMs } : {},
  )
  const headers = { etag: etagOf(found) }
  if (!found.exists) return json(404, { error: 'NOT_FOUND' }, headers)
  if (found.values.length > 1) return json(300, { values: found.values }, headers)
  const ifMatch = parseIfMatch(header('if-match'))
  if (ifMatch.kind !== 'absent' && !matches(ifMatch, found))
    throw new HoldfastError('REPLICA_STALE_CONTEXT', { collection })
  return isCached(header('if-none-match'), found)
    ? { status: 304, headers, body: '' }
    : json(200, found.value, headers)
}

function isCached(ifNoneMatch: string | undefined, found: FoundRecord): boolean {
  try {
    return matches(parseIfMatch(ifNoneMatch), found)
  } catch {
    return false // ignore a malformed header, because a full response is always correct
  }
}

async function answerWrite(endpoint: Endpoint, request: RecordRequest): Promise<RecordAnswer> {
  const { replica, store, collection, waitTimeoutMs, allowBlind } = endpoint
  const { key, method, header } = request
  if (method !== 'PUT' && method !== 'DELETE')
    return json(405, { error: 'METHOD' }, { allow: 'GET, HEAD, PUT, DELETE' })
  const ifMatch = parseIfMatch(header('if-match'))
  const ifNoneMatch = parseIfMatch(header('if-none-match'))
  if (ifMatch.kind === 'absent' && ifNoneMatch.kind !== 'any' && !allowBlind)
    return json(428, { error: 'IF_MATCH_REQUIRED' })
  const value = method === 'PUT' ? readBody(request) : undefined
  // Only a single ETag tells us which version the client has seen. A list of ETags is ambiguous.
  const context = ifMatch.kind === 'tags' && ifMatch.tags.length === 1 ? ifMatch.tags[0]?.value : undefined
  // Wait before the transaction starts, so that no lock is held during the wait.
  if (context !== undefined) await replica.get(store, collection, key, { atLeast: context, waitTimeoutMs })
  const mustMatch = ifMatch.kind !== 'absent' && context === undefined
  const written = await store.transaction(async (tx): Promise<Change | FoundRecord> => {
    const found: FoundRecord = await replica.get(tx, collection, key)
    if ((mustMatch && !matches(ifMatch, found)) || matches(ifNoneMatch, found))
      throw new HoldfastError('REPLICA_STALE_CONTEXT', { collection })
    // The preconditions were checked without a lock, so refuse the write if the record has changed since.
    const onStale = mustMatch || ifNoneMatch.kind !== 'absent' ? ('refuse' as const) : undefined
    const options = { context: context ?? found.context, onStale }
    if (method === 'PUT') return replica.put(tx, collection, key, value as never, options)
    return (await replica.delete(tx, collection, key, options)) ?? found
  })
  const headers = { etag: etagOf(written) }
  return method === 'PUT' ? json(200, value, headers) : { status: 204, headers, body: '' }
}

function readBody({ body }: RecordRequest): unknown {
  try {
    if (body !== undefined) return 'json' in body ? body.json : JSON.parse(body.text)
  } catch {
    // Invalid JSON causes the same error as a missing body.
  }
  throw new HoldfastError('PAYLOAD_INVALID', {
    subject: 'body',
    issues: [{ path: '$', message: 'must be JSON' }],
  })
}

const STATUS: Readonly<Record<string, number>> = {
  REPLICA_STALE_CONTEXT: 412,
  REPLICA_BEHIND: 503,
  REPLICA_SIBLINGS: 409,
  PAYLOAD_INVALID: 400,
  CONFIG_INVALID: 400,
}

function errorResponse(error: unknown): RecordAnswer {
  const code = isHoldfastError(error) ? error.code : 'INTERNAL'
  const status = STATUS[code] ?? (isHoldfastError(error) ? 503 : 500)
  return json(status, { error: code }, status === 503 ? { 'retry-after': '1' } : {})
}

function json(status: number, body: unknown, headers: Readonly<Record<string, string>> = {}): RecordAnswer {
  return {
    status,
    headers: { 'content-type': 'application/json', ...headers },
    body: JSON.stringify(body),
  }
}
