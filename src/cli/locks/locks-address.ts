import { isMalformed, whyMalformed } from '../../core/validation/connection-string.ts'
import { usageError } from '../cli-error.ts'
import { type Invocation, type OptionSpec, textValue } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { readTlsFiles, type TlsFiles } from '../tls-files.ts'

export const LOCKS_OPTIONS: Readonly<Record<string, OptionSpec>> = {
  locks: {
    type: 'string',
    value: 'URL',
    summary:
      'an external lock server: redis://…, etcd://HOST:PORT,… or zookeeper://HOST:PORT,…; ' +
      'for TLS, rediss://… or etcds://HOST:PORT,…?caFile=FILE&certFile=FILE&keyFile=FILE; ' +
      'default: the store given by --store, then the HOLDFAST_LOCKS environment variable, then the default store',
  },
  ...STORE_OPTIONS,
  prefix: {
    type: 'string',
    value: 'TEXT',
    summary:
      'with --locks, the prefix of keys or nodes; default holdfast: ' +
      '(Redis), holdfast/locks/ (etcd) or /holdfast/locks (ZooKeeper)',
  },
}

/** The location of the locks. For the kind `store`, the address comes from --store or HOLDFAST_STORE. */
export type LocksAddress =
  | { readonly kind: 'store' }
  | { readonly kind: 'redis'; readonly url: string; readonly label: string }
  | ({ readonly kind: 'etcd' | 'zookeeper' } & Ensemble)

/** The address of an etcd or ZooKeeper cluster. */
export interface Ensemble {
  readonly hosts: readonly string[]
  readonly login: { readonly username: string; readonly password: string } | undefined
  /** The path after the hosts, without a trailing slash. May be empty. */
  readonly path: string
  /** Set if the connection must use TLS. */
  readonly tls?: TlsFiles
}

const DEFAULT_PORTS = { etcd: 2379, zookeeper: 2181 } as const

/** Parses --locks or HOLDFAST_LOCKS. The errors for an invalid address never contain the password. */
export function locksAddress(invocation: Invocation): LocksAddress {
  const option = textValue(invocation, 'locks')
  const store = textValue(invocation, 'store')
  if (option !== undefined && store !== undefined) {
    throw usageError('--locks and --store cannot be used together')
  }
  if (/^(rediss?|etcds?|zookeeper):/i.test(store ?? '')) {
    throw usageError('use --locks instead of --store for Redis, etcd or ZooKeeper')
  }
  const text = option ?? (store === undefined ? invocation.io.env.HOLDFAST_LOCKS : undefined)
  if (text === undefined || text === '') {
    if (textValue(invocation, 'prefix') !== undefined) throw usageError('--prefix needs --locks')
    return { kind: 'store' }
  }
  const named = option === undefined ? 'HOLDFAST_LOCKS' : '--locks'
  if (textValue(invocation, 'schema') !== undefined)
    throw usageError(`--schema is for a store, not for ${named}`)
  return parseLocksAddress(text, named)
}

/** `named` is the name of the option or variable, for error messages. */
export function parseLocksAddress(text: string, named: string): Exclude<LocksAddress, { kind: 'store' }> {
  if (isMalformed(text)) throw usageError(`the connection string in ${named} ${whyMalformed(text)}`)
  const [, scheme = '', rest = ''] = /^([a-z][a-z0-9+.-]*):\/\/(.*)$/i.exec(text) ?? []
  switch (scheme.toLowerCase()) {
    case 'redis':
    case 'rediss':
      return redisAddress(text, named)
    case 'etcd':
      if (/\?\w+File=/.test(rest)) throw usageError(`${named} needs etcds:// to use certificates`)
      return { kind: 'etcd', ...ensemble('etcd', rest, named) }
    case 'etcds': {
      const [servers = '', query] = rest.split('?')
      return { kind: 'etcd', ...ensemble('etcd', servers, named), tls: readTlsFiles(query, named) }
    }
    case 'zookeeper':
      return { kind: 'zookeeper', ...ensemble('zookeeper', rest, named) }
    case 'postgres':
    case 'postgresql':
      throw usageError(`use --store instead of ${named} for locks in PostgreSQL`)
    default:
      throw usageError(
        `${named} must begin with redis(s)://, etcd(s):// or zookeeper://, ` +
          `got ${scheme === '' ? 'a connection string without a scheme' : `"${scheme}:"`}`,
      )
  }
}

function redisAddress(url: string, named: string): Extract<LocksAddress, { kind: 'redis' }> {
  if (!URL.canParse(url)) throw unreadable(named, 'redis://HOST:PORT')
  const { host } = new URL(url)
  return { kind: 'redis', url, label: `Redis at ${host || '127.0.0.1'}` }
}

function ensemble(kind: 'etcd' | 'zookeeper', rest: string, named: string): Ensemble {
  const form = `${kind}://HOST:PORT,HOST:PORT`
  const [, login, list = '', path = ''] = /^(?:([^@/]*)@)?([^/@]+)((?:\/[^?#]*)?)$/.exec(rest) ?? []
  const hosts = list.split(',').map((host) => withPort(host, DEFAULT_PORTS[kind]))
  if (hosts.some((host) => host === undefined)) throw unreadable(named, form)
  return {
    hosts: hosts as string[],
    login: login === undefined ? undefined : loginOf(login, named, form),
    path: path.replace(/\/+$/, ''),
  }
}

/** Returns `host:port`, with the default port if needed. Returns undefined if the host is invalid. */
function withPort(host: string, byDefault: number): string | undefined {
  const [, name, port] = /^([^\s:[\]]+|\[[0-9a-f:.]+\])(?::(\d{1,5}))?$/i.exec(host) ?? []
  if (name === undefined || Number(port ?? 1) > 65_535) return undefined
  return `${name}:${port ?? byDefault}`
}

function loginOf(text: string, named: string, form: string): Ensemble['login'] {
  const [username = '', ...rest] = text.split(':')
  try {
    return { username: decodeURIComponent(username), password: decodeURIComponent(rest.join(':')) }
  } catch (cause) {
    throw usageError(
      `the user or password in ${named} is malformed: ` +
        `write ${form.replace('//', '//USER:PASSWORD@')} and percent-encode special characters`,
      { cause },
    )
  }
}

function unreadable(named: string, form: string): Error {
  return usageError(`the connection string in ${named} is invalid: write ${form}`)
}
