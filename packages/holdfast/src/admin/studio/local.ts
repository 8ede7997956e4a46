/**
 * The login for `holdfast studio`. It is needed because other users of the machine can reach a loopback port.
 * The command prints a URL with a one-time token, which the page exchanges for a session. The session travels
 * in a header, because browsers would send a cookie to every port of the host.
 */
import { createHash, randomBytes } from 'node:crypto'
import type { IncomingMessage, RequestListener } from 'node:http'
import type { Store } from '../../store/store.ts'
import { toExchange } from './exchange.ts'
import type { StudioOptions } from './options.ts'
import { SESSION_HEADER } from './protocol.ts'
import { jsonReply } from './reply.ts'
import { studio } from './studio.ts'

interface LocalOptions extends Omit<StudioOptions, 'authorize'> {
  readonly actor: string
  /** Receives the next token after each login. */
  readonly onToken: (token: string) => void
}

export function localStudio(store: Store, { actor, onToken, ...options }: LocalOptions) {
  let token = newSecret()
  const sessions = new Set<string>()
  const presented = (request: IncomingMessage) => hashSecret(String(request.headers[SESSION_HEADER]))
  const isPage = ({ method, url }: IncomingMessage) => method === 'GET' && url === '/'
  const handler = studio(store, {
    ...options,
    authorize: (request) => (isPage(request) || sessions.has(presented(request))) && actor,
  })

  const listener: RequestListener = (request, response) => {
    const isLogin = request.method === 'POST' && request.url === '/?do=login'
    if (!isLogin || presented(request) !== hashSecret(token)) return handler(request, response)
    const session = newSecret()
    sessions.add(hashSecret(session))
    token = newSecret()
    onToken(token)
    return toExchange(request, response).send(jsonReply(200, session))
  }
  return { listener, firstToken: token }
}

function newSecret(): string {
  return randomBytes(24).toString('base64url')
}

/** Secrets are compared by their hashes, which prevents timing attacks. */
function hashSecret(secret: string): string {
  return createHash('sha256').update(secret).digest('hex')
}
