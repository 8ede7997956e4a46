/** Keeps passwords out of errors, logs and terminals. */

import { unescape as decode } from 'node:querystring'

/** The credentials in a URL. A port that is followed by a path is not a password. */
const LOGIN = /(\b[a-z][a-z\d+.-]{0,30}:\/\/[^\s:/@]{0,200}):(?!\d{1,5}[/?])\S{0,500}@/gi
/**
 * The password of a connection string, even if it looks like a port, has spaces, or is not followed by a host. `PORT` is
 * the placeholder in Holdfast's own messages.
 */
const CONNECTION_PASSWORD =
  /(\b(?:postgres(?:ql)?|rediss?|amqps?|nats|tls|kafka|etcds?|zookeeper):\/{1,3}[^\s:/[]{0,200}):(?:\S{0,500}(?=@)|(?!\s|\d{1,5}\b|PORT\b)(?:.{0,500}(?=@)|\S+))/gi
/** A parameter whose name ends like that of a secret, such as `key`, `client_secret` or `X-Amz-Signature`. */
const PARAMETER =
  /([?&;#](?:[\w.-]{0,40}(?:password|secret|token|key|signature|credential)|pwd|sig)=)[^\s&;"']+/gi

/** The value of an Authorization header. Without the header's name it needs a digit, so that a sentence stays. */
const AUTHORIZATION =
  /(\bauthorization\W{1,4}(?:bearer|basic) |\bbearer (?=[\w.~+/-]{0,500}\d)(?=[\w.~+/-]{16}))[\w.~+/-]+=*/gi
/** A quoted value in JSON or in an inspected object, whose name ends like that of a secret. */
const FIELD = /((?:password|secret|token|api[-_]?key)\\?["']? ?: ?\\?["'])[^"'\\]{1,500}/gi
/** The name of an environment variable that holds a secret. */
const SECRET_NAME =
  /(?:PASSWORD|PASSPHRASE|SECRET|TOKEN|KEY|KEY_BASE|CREDENTIALS?|_PASS|_PWD|WEBHOOK(?:_URL)?)$/i

/** Replaces the passwords and tokens in a text: those in URLs and headers, and those from the environment. */
export function withoutSecrets(text: string): string {
  return secretsOfEnvironment()
    .reduce((rest, secret) => rest.replaceAll(secret, '***'), text)
    .replace(CONNECTION_PASSWORD, '$1:***')
    .replace(LOGIN, '$1:***@')
    .replace(PARAMETER, '$1***')
    .replace(FIELD, '$1***')
    .replace(AUTHORIZATION, '$1***')
}

/**
 * Masking these values covers every client, whatever its errors look like. A short value is left out unless it mixes
 * letters and digits, because a password such as `postgres` would match unrelated text.
 */
function secretsOfEnvironment(): string[] {
  return Object.keys(process.env)
    .flatMap((name) => (SECRET_NAME.test(name) && process.env[name]?.trim()) || [])
    .filter((value) => value.length >= 16 || (value.length >= 8 && /\d/.test(value) && /[a-z]/i.test(value)))
    .sort((a, b) => b.length - a.length)
}

/** Like `withoutSecrets`, but also for mistyped URLs, such as `postgres:/app:secret@db`. Use it on input. */
export function withoutLogins(text: string): string {
  return withoutSecrets(text).replace(/(?<![^\s"'])[^\s"']*@/g, (start) =>
    start.includes('://') ? start : start.replace(/:(?!\/).*@/, ':***@'),
  )
}

/**
 * Masks a token that a remote service has echoed in its response. Short tokens are not masked, because they
 * could match unrelated text.
 */
export function withoutToken(text: string, token: string | undefined): string {
  return token === undefined || token.length < 16 ? text : text.replaceAll(token, '***')
}

export interface HttpAddress {
  /** The URL without its credentials. */
  readonly url: string
  /** Origin and path. Only this form may appear in a text, because the query can hold a token. */
  readonly shown: string
  /** The credentials as a header, if the URL had any. */
  readonly headers: Readonly<Record<string, string>>
}

/**
 * Parses a URL for `fetch`, which rejects credentials and quotes them in its error.
 * @see RFC 7617, the Basic authentication scheme
 */
export function parseHttpAddress(given: string | URL): HttpAddress {
  const url = new URL(given)
  const login = decode(`${url.username}:${url.password}`)
  url.username = ''
  url.password = ''
  return {
    url: url.href,
    shown: `${url.origin}${url.pathname}`,
    headers: login === ':' ? {} : { authorization: `Basic ${Buffer.from(login).toString('base64')}` },
  }
}
