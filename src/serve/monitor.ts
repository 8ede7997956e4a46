/** The HTTP port for probes and for Prometheus. It needs no token, so it shows no error text and no address. */

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type AnyHoldfast, INTERNALS } from '../api/internals.ts'
import { errorText } from '../core/errors/error-text.ts'
import { Rejection } from '../core/errors/rejection.ts'
import { SHARDS } from '../core/validation/private-keys.ts'
import { createMetrics } from '../integrations/prometheus/metrics.ts'
import type { Health } from '../primitives/worker/health.ts'
import type { ServeConfig } from './config.ts'

export interface MonitoredDatabase {
  /** Where the database appears in the configuration, such as `databases[0]`. */
  readonly name: string
  readonly hf: AnyHoldfast
  readonly worker: { health(): Health }
}

export interface Monitor {
  readonly host: string
  readonly port: number
  close(): void
}

/**
 * `/health` returns 200 while the process can use its store and its lock engine. A service or another
 * database that is down does not change the status, because it would take all processes out of a load
 * balancer at once.
 * @throws Rejection if the port is in use
 */
export async function startMonitor(
  { host, port }: NonNullable<ServeConfig['monitor']>,
  probe: { health(): Health },
  databases: readonly MonitoredDatabase[],
): Promise<Monitor> {
  const stores = new Map(databases.map(({ name, hf }) => [name, hf[INTERNALS].store]))
  const metrics = createMetrics({ [SHARDS]: { stores: async () => stores } })

  async function answer(path: string | undefined): Promise<[status: number, type: string, body: string]> {
    if (path === '/metrics') return [200, metrics.contentType, await metrics()]
    if (path !== '/health') return [404, 'text/plain', 'this port serves /health and /metrics\n']
    const { state } = probe.health()
    const workers = Object.fromEntries(databases.map(({ name, worker }) => [name, worker.health().state]))
    return [state === 'working' ? 200 : 503, 'application/json', JSON.stringify({ state, workers })]
  }

  const server = createServer(async (request, response) => {
    const [status, type, body] = await answer(request.url?.split('?')[0])
    response.writeHead(status, { 'content-type': type, 'cache-control': 'no-store' }).end(body)
  })
  function close(): void {
    server.close().closeAllConnections()
    metrics.close()
  }
  await once(server.listen(port, host), 'listening').catch((cause: unknown) => {
    close()
    throw new Rejection(`monitor cannot listen on ${host}:${port}: ${errorText(cause)}`, { cause })
  })
  return { host, port: (server.address() as AddressInfo).port, close }
}
