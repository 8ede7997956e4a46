/**
 * An attempt can keep running after its saga has left memory, for example after a lost lease. This file
 * tracks such attempts. If the saga resumes in the same process, it waits for the attempt before retrying.
 */

import { unref } from '../../../core/time/host-timers.ts'
import type { CallRow } from '../journal/rows.ts'

/**
 * Identifies a call across runs. The position cannot be used: after the store has lost commits, concurrent
 * calls may be made in another order.
 */
type CallIdentity = Pick<CallRow, 'kind' | 'step' | 'inputHash' | 'caller'>

const KEEP_MS = 600_000

const attempts = new Map<string, Promise<unknown>>()

const keyOf = (identity: string, { kind, step, inputHash, caller }: CallIdentity): string =>
  `${caller ?? identity}/${kind}/${inputHash}/${step}`

function keepAttempt(identity: string, call: CallIdentity, attempt: Promise<unknown>): void {
  const key = keyOf(identity, call)
  attempts.set(key, attempt)
  unref(
    setTimeout(() => {
      if (attempts.get(key) === attempt) attempts.delete(key)
    }, KEEP_MS),
  )
}

export function takeAttempt(identity: string, call: CallIdentity): Promise<unknown> | undefined {
  const key = keyOf(identity, call)
  const attempt = attempts.get(key)
  attempts.delete(key)
  return attempt
}

/**
 * Attempts that keep running after an abort. They are not stored in `SagaRun`, because that object is
 * discarded when the saga is parked.
 */
const abandoned = new Map<string, Set<Promise<unknown>>>()

/** An abandoned attempt is tracked for at most one day. */
const ABANDONED_MS = 86_400_000

export function abandonAttempt(identity: string, call: CallIdentity, attempt: Promise<unknown>): void {
  const key = keyOf(identity, call)
  abandoned.set(key, (abandoned.get(key) ?? new Set<Promise<unknown>>()).add(attempt))
  const forget = (): void => {
    clearTimeout(timer)
    const running = abandoned.get(key)
    if (running?.delete(attempt) && running.size === 0) abandoned.delete(key)
  }
  const timer = unref(setTimeout(forget, ABANDONED_MS))
  attempt.then(forget, forget)
}

export function abandonedAttempts(identity: string, call: CallIdentity): Promise<unknown>[] {
  return [...(abandoned.get(keyOf(identity, call)) ?? [])]
}

/** The attempts of one run whose results are not durable yet, by the position of their call. */
export class OpenAttempts extends Map<
  string,
  { readonly call: CallRow; readonly attempt: Promise<unknown> }
> {
  /** Remembers a running attempt, so that this process can reuse its result if it must reload the saga. */
  track(call: CallRow, attempt: Promise<unknown>): void {
    const { position } = call
    this.set(position, { call, attempt })
    attempt.catch(() => {
      if (this.get(position)?.attempt === attempt) this.delete(position)
    })
  }

  /** Leaves the attempts to the saga's next run in this process. */
  keep(identity: string): void {
    for (const { call, attempt } of this.values()) keepAttempt(identity, call, attempt)
  }
}
