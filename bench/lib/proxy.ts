import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'

/** The distance of a database in the benchmarks `distance` and `requests`. */
export const ADDED_MS = 5

/**
 * Delays everything that a client sends, and counts its requests. Each request begins a round trip.
 * `roundTrips` counts a request that arrives in several pieces only once.
 */
export async function startProxy(url: string, addedMs: number) {
  const address = new URL(url)
  const upstream = { host: address.hostname, port: Number(address.port || 5432), noDelay: true }
  let requests = 0
  let roundTrips = 0
  const proxy = createServer({ noDelay: true }, (client) => {
    const server = connect(upstream)
    let isAnswered = true
    server.on('data', () => (isAnswered = true))
    client.on('data', (bytes) => {
      requests += 1
      if (isAnswered) roundTrips += 1
      isAnswered = false
      setTimeout(() => server.write(bytes), addedMs)
    })
    server.pipe(client)
    client.on('error', () => {}).on('close', () => server.destroy())
    server.on('error', () => {}).on('close', () => client.destroy())
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  address.host = `127.0.0.1:${(proxy.address() as AddressInfo).port}`
  return {
    url: address.href,
    requests: () => requests,
    roundTrips: () => roundTrips,
    close: () => proxy.close(),
  }
}
