import { randomUUID } from 'node:crypto'
import type { Message } from '../../../src/messaging/broker/broker.ts'

export function messages(topic: string, count: number, keys: number): Message[] {
  return range(count).map((i) => ({ ...message(topic, `key-${i % keys}`), payload: JSON.stringify({ i }) }))
}

export function message(topic: string, key: string | null): Message {
  return { id: randomUUID(), topic, key, payload: '{}', headers: {}, publishedAtMs: 1_700_000_000_000 }
}

/** Groups the message ids by key, keeping their order. */
export function byKey(list: readonly Message[]): Record<string, string[]> {
  const keys: Record<string, string[]> = {}
  for (const { key, id } of list) {
    const ids = keys[`key ${key}`] ?? []
    keys[`key ${key}`] = ids
    ids.push(id)
  }
  return Object.fromEntries(Object.entries(keys).sort(([a], [b]) => (a < b ? -1 : 1)))
}

/** Like `byKey`, but keeps only the first occurrence of each id. */
export function firstsByKey(list: readonly Message[]): Record<string, string[]> {
  const seen = new Set<string>()
  return byKey(list.filter(({ id }) => !seen.has(id) && seen.add(id)))
}

export function randomTopic(): string {
  return `topic-${randomUUID()}`
}

export function range(count: number): number[] {
  return Array.from({ length: count }, (_, i) => i)
}
