/** The barriers of `sagaStep` and `sagaHandler`. Their names are fixed, so that any worker can prune them. */
import * as v from 'valibot'
import { valueThat } from '../core/validation/option-schemas.ts'
import {
  createParticipant,
  type Participant,
  pruneParticipant,
} from '../workflows/participant/participant.ts'
import type { Internals } from './internals.ts'

const NAMES = ['http', 'messages'] as const

export const stepRetentionMs = v.optional(
  valueThat<number>('at least 1000 milliseconds', (ms) => Number.isFinite(ms) && Number(ms) >= 1_000),
  30 * 86_400_000,
)

export function barrierOf({ store }: Internals, name: (typeof NAMES)[number]): Participant {
  return createParticipant(store, name)
}

export async function pruneParticipants(
  { store }: Internals,
  retentionMs: number,
  signal: AbortSignal,
): Promise<void> {
  for (const name of NAMES) await pruneParticipant(store, name, { olderThanMs: retentionMs, signal })
}
