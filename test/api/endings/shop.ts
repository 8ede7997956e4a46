import { type HoldfastOptions, silentLog } from 'holdfast'
import { onTestFinished } from 'vitest'
import type { StoreKind } from '#support/stores'
import { tcpProxy } from '#support/tcp-proxy'
import { freshShop, openShop } from '../messages/shop.ts'

export const HOUR = 3_600_000
export const ADA = { actor: 'ada' }

export const refusal = (message = 'no') => Object.assign(new Error(message), { final: true })
export const refuse = (message?: string) => Promise.reject(refusal(message))
export const retry = (maxAttempts: number, delayMs = 1) => ({
  maxAttempts,
  initialDelayMs: delayMs,
  maxDelayMs: delayMs,
})

/** A shop that keeps its warnings, each as its message followed by the JSON of its fields. */
export async function loggedShop(kind: StoreKind, options?: HoldfastOptions) {
  const warnings: string[] = []
  const warn = (message: string, fields?: object) =>
    warnings.push(
      `${message} ${JSON.stringify(fields, (_, value) => (typeof value === 'bigint' ? String(value) : value))}`,
    )
  const shop = await freshShop(kind, { log: { ...silentLog, warn }, ...options })
  return { ...shop, warningsWith: (text: string) => warnings.filter((warning) => warning.includes(text)) }
}

/** A shop on PostgreSQL whose database can be unavailable during one call. */
export async function unreliableShop() {
  const { url, effects } = await freshShop('postgres')
  const { hostname, port } = new URL(url)
  let isAway = false
  const proxy = await tcpProxy({
    target: { host: hostname, port: Number(port) },
    onChunk: (_chunk, direction) => (isAway && direction === 'up' ? 'cut' : undefined),
  })
  onTestFinished(() => proxy.close())
  const shop = openShop(Object.assign(new URL(url), { port: proxy.port }).href)

  /** Makes the call while the database is unavailable, and catches its error. Throws if the call has not failed. */
  async function failInOutage(call: () => Promise<unknown>): Promise<void> {
    isAway = true
    const outcome = await call().then(
      () => 'succeeded',
      () => 'failed',
    )
    isAway = false
    if (outcome === 'succeeded') throw refusal('the call has succeeded during the outage')
  }
  return { ...shop, effects, failInOutage }
}
