import { type HoldfastOptions, silentLog } from 'holdfast'
import type { StoreKind } from '#support/stores'
import { freshShop } from '../messages/shop.ts'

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
