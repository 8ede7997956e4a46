/** The barriers of `sagaStep` and `sagaHandler`. Their names are fixed, so that any worker can prune them. */
import { createParticipant, type Participant } from '../workflows/participant/participant.ts'
import type { Internals } from './internals.ts'

const NAMES = ['http', 'messages'] as const

export function barrierOf({ store }: Internals, name: (typeof NAMES)[number]): Participant {
  return createParticipant(store, { name })
}

export async function pruneParticipants(
  { store }: Internals,
  retentionMs: number,
  signal: AbortSignal,
): Promise<void> {
  for (const name of NAMES) await createParticipant(store, { name, retentionMs }).prune({ signal })
}
