/**
 * Distinguishes a failure to connect, which includes the TLS handshake, from a request that failed after it
 * was sent.
 *
 * The error alone is not always enough: a reset or a timeout looks the same before and after the request is
 * sent. Node's `fetch` reports its progress on diagnostics channels, and Bun imitates them. With any other
 * `fetch`, only the error is available.
 *
 * These channels are also the only place where Node's `fetch` exposes a request, so its timeouts are lifted here.
 *
 * @see https://undici.nodejs.org/#/docs/api/DiagnosticsChannel
 */
import { channel } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'

export interface Progress {
  stage: 'unknown' | 'connecting' | 'sent'
  connection?: Connection
}

interface Connection {
  /** The TLS alert with which the server has rejected the client's certificate. */
  rejection?: Error
}

const current = new AsyncVariable<Progress>()
const progressOf = new WeakMap<object, Progress>()
const connections = new WeakMap<Socket, Connection>()
const connectErrors = new WeakSet<object>()
let isSubscribed = false

/** Calls `send`, and updates `progress` as its request proceeds. The caller must enforce its own timeout. */
export function trackProgress<T>(progress: Progress, send: () => T): T {
  if (!isSubscribed) subscribe()
  return current.run(progress, send)
}

function subscribe(): void {
  isSubscribed = true
  channel('undici:request:create').subscribe((message) => {
    const progress = current.get()
    if (progress === undefined) return
    const { request } = message as { request: object }
    // `fetch` gives up after 300 s of silence, and has no option to change that. These fields are private, so
    // long-calls.e2e.test.ts checks them.
    Object.assign(request, { headersTimeout: 0, bodyTimeout: 0 })
    progressOf.set(request, progress)
    if (progress.stage === 'unknown') progress.stage = 'connecting'
  })
  // Over HTTP/2, older versions of undici report only the body.
  for (const name of ['undici:client:sendHeaders', 'undici:request:bodySent'])
    channel(name).subscribe((message) => {
      const { request, socket } = message as { request: object; socket?: Socket }
      const progress = progressOf.get(request)
      if (progress === undefined) return
      progress.stage = 'sent'
      // Bun passes an object that only has the socket's addresses.
      if (socket?.on) progress.connection = connections.get(socket) ?? watch(socket)
    })
  channel('undici:client:connectError').subscribe((message) => {
    connectErrors.add(Object((message as { error: unknown }).error))
  })
}

/**
 * Records a TLS alert directly from the socket. The `fetch` of older undici versions reports only the
 * error that follows the alert, "other side closed".
 */
function watch(socket: Socket): Connection {
  const connection: Connection = {}
  connections.set(socket, connection)
  socket.on('error', (error: NodeJS.ErrnoException) => {
    if (REJECTED_CERTIFICATE.test(String(error.code))) connection.rejection = error
  })
  return connection
}

/** True if the error proves that the server has not received the request. */
export function isConnectFailure(error: NodeJS.ErrnoException): boolean {
  if (connectErrors.has(error)) return true
  // Deno's errors have no code.
  if (String(error.message).includes('): client error (Connect)')) return true
  // If the host has several addresses, Node reports an error for each.
  const { syscall } = (error as Partial<AggregateError>).errors?.[0] ?? error
  if (syscall === 'read' || syscall === 'write') return false
  return syscall === 'connect' || isUnreachable(error) || REJECTED_CERTIFICATE.test(String(error.code))
}

/** These codes can also occur after the request was sent, while reading or writing the socket. */
export function isUnreachable({ code }: NodeJS.ErrnoException): boolean {
  return UNREACHABLE.has(code)
}

const UNREACHABLE: ReadonlySet<unknown> = new Set([
  'ECONNREFUSED',
  'ENOTFOUND',
  'EAI_AGAIN',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'UND_ERR_CONNECT_TIMEOUT',
])

/**
 * Matches the error codes for a rejected certificate. These prove that the server has not read the request,
 * even though in TLS 1.3 its alert arrives only after the client has sent that request.
 */
const REJECTED_CERTIFICATE =
  /(?:^|_)CERT(?:IFICATE)?(?:_|$)|^UNABLE_TO_VERIFY_LEAF_SIGNATURE$|_ALERT_(?:UNKNOWN_CA|HANDSHAKE_FAILURE|DECRYPT_ERROR|ACCESS_DENIED)$/
