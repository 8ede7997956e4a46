import { type TcpProxy, tcpProxy } from '#support/tcp-proxy'
import type { Addresses, Victim } from './stores.ts'

/** Puts the `victim` database behind a proxy, so that a test can make it unreachable. */
export async function behindProxy(
  at: Addresses,
  victim: Victim,
): Promise<{ readonly at: Addresses; readonly proxy: TcpProxy }> {
  const url = new URL(at[victim])
  const proxy = await tcpProxy({ target: { host: url.hostname, port: Number(url.port) } })
  url.port = String(proxy.port)
  return { proxy, at: { ...at, [victim]: url.href } }
}
