import type { ThriftClientTls } from '../primitives/thrift/client-connection.ts'
import { Bulkhead } from './bulkhead.ts'
import type { ServiceConfig } from './config.ts'
import type { ServeHost } from './host.ts'
import { OpenCalls } from './open-calls.ts'

/** The address, the limits and the credentials of a service in the configuration. */
export type Endpoint = {
  readonly calls: OpenCalls
  readonly steps: Bulkhead
  urlOf(path: string): string
} & (
  | { readonly kind: 'http'; readonly access: { readonly headers: Readonly<Record<string, string>> } }
  | {
      readonly kind: 'thrift'
      readonly access: { readonly token: string | undefined; readonly tls: ThriftClientTls | undefined }
    }
)

/** Throws if a certificate cannot be read */
export function endpointOf(
  { url, token, tls, timeoutMs, concurrencyPerWorker }: ServiceConfig,
  host: ServeHost,
): Endpoint {
  const calls = new OpenCalls(concurrencyPerWorker, timeoutMs)
  const steps = new Bulkhead(concurrencyPerWorker)
  const [base = '', query] = url.split('?')
  const urlOf = (path: string) => `${base.replace(/\/+$/, '')}/${path}${query ? `?${query}` : ''}`
  if (url.startsWith('http')) {
    const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
    return { kind: 'http', calls, steps, urlOf, access: { headers } }
  }
  const [ca, cert, key] = [tls?.caFile, tls?.certFile, tls?.keyFile].map(
    (file) => file && host.readText(file),
  )
  return { kind: 'thrift', calls, steps, urlOf, access: { token, tls: tls && { ca, cert, key } } }
}
