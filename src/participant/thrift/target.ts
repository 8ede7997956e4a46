import { HoldfastError } from '../../core/errors/errors.ts'
import type { ThriftAddress, ThriftClientTls } from '../../primitives/thrift/client-connection.ts'

export interface ParsedThriftTarget extends ThriftAddress {
  readonly action: string
  /** The name under which a multiplexed server has registered the participant. */
  readonly service: string | undefined
  readonly label: string
}

/** The optional end of an address: `transport` and `service`, in any order. */
export const THRIFT_QUERY =
  /(\?(?:transport=(?:buffered|framed)(?:&service=[\w.-]+)?|service=[\w.-]+(?:&transport=(?:buffered|framed))?))?/

const FORM = new RegExp(
  String.raw`^thrift(s?)://(?:([\w.-]+)|\[([\da-fA-F:.]+)\]):(\d{1,5})/([\w./-]{1,200})${THRIFT_QUERY.source}$`,
)

/** @throws CONFIG_INVALID. The message omits the URL, which may contain a password. */
export function parseThriftTarget(url: string | URL, tls: ThriftClientTls | undefined): ParsedThriftTarget {
  const label = url instanceof URL ? url.href : url
  const [, secure, name, ipv6, port, action, query] = (typeof label === 'string' && FORM.exec(label)) || []
  const host = name ?? ipv6
  if (host === undefined || action === undefined || Number(port) < 1 || Number(port) > 65_535)
    throw invalid(
      'url must be thrift://HOST:PORT/ACTION or thrifts://HOST:PORT/ACTION, optionally with ?transport=framed&service=NAME',
    )
  if (tls !== undefined && !secure) throw invalid('tls needs a url that begins with thrifts://')
  const given = new URLSearchParams(query)
  const transport = given.get('transport') === 'framed' ? 'framed' : 'buffered'
  const service = given.get('service') ?? undefined
  return {
    host,
    port: Number(port),
    tls: secure ? (tls ?? {}) : undefined,
    transport,
    service,
    action,
    label,
  }
}

function invalid(problem: string): HoldfastError {
  return new HoldfastError('CONFIG_INVALID', { subject: 'callThriftStep', problems: [problem] })
}
