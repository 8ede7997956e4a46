import { isMalformed, whyMalformed } from '../core/validation/connection-string.ts'
import type { Store } from '../store/store.ts'
import { usageError } from './cli-error.ts'
import type { Invocation } from './command.ts'
import { openStoreAt } from './open-store.ts'

/** Opens the participants that are given as `NAME=postgres://…`, passes them to `use`, and closes them. */
export async function withParticipants<T>(
  invocation: Invocation,
  participants: readonly string[],
  use: (stores: Record<string, Store>) => Promise<T>,
): Promise<T> {
  const addresses = participants.map(readParticipant)
  const twice = addresses.find(({ name }, i) => addresses.findIndex((a) => a.name === name) !== i)
  if (twice !== undefined) throw usageError(`participant "${twice.name}" is given twice`)
  const opened: { name: string; store: Store; close(): Promise<void> }[] = []
  try {
    for (const { name, url } of addresses) opened.push({ name, ...(await openStoreAt(url, invocation)) })
    return await use(Object.fromEntries(opened.map(({ name, store }) => [name, store])))
  } finally {
    for (const one of opened) await one.close()
  }
}

function readParticipant(text: string): { name: string; url: string } {
  const [, name, url] = /^([\w.-]{1,100})=(postgres(?:ql)?:\/\/.+)$/i.exec(text) ?? []
  if (name === undefined || url === undefined) {
    const shown = /^[\w.-]+$/.test(text) ? `"${text}"` : 'an invalid connection string'
    throw usageError(`a participant must have the form NAME=postgres://…, got ${shown}`)
  }
  if (isMalformed(url))
    throw usageError(`the connection string of participant "${name}" ${whyMalformed(url)}`)
  return { name, url }
}
