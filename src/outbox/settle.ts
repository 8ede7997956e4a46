import type { PublishResult } from '../broker/broker.ts'
import type { ReadyRow } from './relay-statements.ts'

/** A message that the broker has not stored, and the reason. */
export interface Refusal {
  readonly row: ReadyRow
  readonly error: unknown
  /** True if the broker will never accept the message. */
  readonly isFinal?: boolean | undefined
}

/** The results of one batch. Later messages of a key whose message failed are in none of the lists. */
export interface Settled {
  readonly stored: ReadyRow[]
  /** Failed attempts, at most one per key. */
  readonly refused: Refusal[]
  /** The first message without a reply, unless an earlier message of its key failed. The broker may be unavailable. */
  readonly unknown: Refusal | undefined
}

/** Sorts the messages of a batch by result. Uses no clock and no I/O. */
export function settle(rows: readonly ReadyRow[], results: readonly PublishResult[]): Settled {
  const stored: ReadyRow[] = []
  const refused: Refusal[] = []
  let unknown: Refusal | undefined
  let failedKeys: Set<string> | undefined
  for (let i = 0; i < rows.length; i++) {
    const row = rows[i] as ReadyRow
    const result = results[i]
    if (result?.kind === 'stored') {
      stored.push(row)
      continue
    }
    if (row.message_key !== null) {
      if (failedKeys?.has(row.message_key)) continue
      failedKeys ??= new Set()
      failedKeys.add(row.message_key)
    }
    if (result?.kind === 'refused') refused.push({ row, error: result.error, isFinal: result.isFinal })
    else
      unknown ??= { row, error: result?.error ?? new Error('the broker returned no result for the message') }
  }
  return { stored, refused, unknown }
}
