import { HoldfastError } from '../../../core/errors/errors.ts'
import type { ThriftAddress, ThriftClientTls } from '../../../primitives/thrift/client-connection.ts'

export interface ParsedThriftTarget extends ThriftAddress {
  readonly action: string
  readonly label: string
}

const FORM = /^thrift(s?):\/\/(?:([\w.-]+)|\[([\da-fA-F:.]+)\]):(\d{1,5})\/([\w./-]{1,200})$/

/** @throws CONFIG_INVALID. The message omits the URL, which may contain a password. */
export function parseThriftTarget(url: string | URL, tls: ThriftClientTls | undefined): ParsedThriftTarget {
  const label = url instanceof URL ? url.href : url
  const [, secure, name, ipv6, port, action] = (typeof label === 'string' && FORM.exec(label)) || []
  const host = name ?? ipv6
  if (host === undefined || action === undefined || Number(port) < 1 || Number(port) > 65_535)
    throw invalid('url must be thrift://HOST:PORT/ACTION or thrifts://HOST:PORT/ACTION')
  if (tls !== undefined && !secure) throw invalid('tls needs a url that begins with thrifts://')
  return { host, port: Number(port), tls: secure ? (tls ?? {}) : undefined, action, label }
}

function invalid(problem: string): HoldfastError {
  return new HoldfastError('CONFIG_INVALID', { subject: 'callThriftStep', problems: [problem] })
}
