import type { ThriftClientTls } from '../../primitives/thrift/client-connection.ts'
import { Bulkhead } from './bulkhead.ts'
import { readText, type ServiceConfig } from './config.ts'

/** The address, the limits and the credentials of a service in the configuration. */
export type Endpoint = {
  readonly timeoutMs: number
  readonly steps: Bulkhead
  urlOf(path: string): string
} & (
  | { readonly kind: 'http'; readonly access: { readonly headers: Readonly<Record<string, string>> } }
  | {
      readonly kind: 'thrift'
      readonly access: { readonly token: string | undefined; readonly tls: ThriftClientTls | undefined }
    }
)

const DEFAULT_STEPS_IN_FLIGHT = 100

/** @throws CliError if a certificate cannot be read */
export function endpointOf({ url, token, tls, timeoutMs, concurrency }: ServiceConfig): Endpoint {
  const steps = new Bulkhead(concurrency ?? DEFAULT_STEPS_IN_FLIGHT)
  const [base = '', query] = url.split('?')
  const urlOf = (path: string) => `${base.replace(/\/+$/, '')}/${path}${query ? `?${query}` : ''}`
  if (url.startsWith('http')) {
    const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
    return { kind: 'http', timeoutMs, steps, urlOf, access: { headers } }
  }
  const [ca, cert, key] = [tls?.caFile, tls?.certFile, tls?.keyFile].map((file) => file && readText(file))
  return { kind: 'thrift', timeoutMs, steps, urlOf, access: { token, tls: tls && { ca, cert, key } } }
}
