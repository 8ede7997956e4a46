/**
 * An attempt that ignores its abort signal keeps running after the runner has stopped waiting for it, which
 * happens after a timeout, a lost lease or a shutdown. This file remembers such *late* attempts for the whole
 * process, because a `WorkRun` is discarded when its item leaves memory.
 *
 * The retry loop uses them for two rules:
 * - No attempt begins while an earlier one of the same call is running within its timeout.
 * - If a late attempt succeeds (see `judgeReturn`), its result becomes the call's result. But if the call's
 *   compensation has already begun, the compensation runs again to undo the late effect.
 */

import type { Clock } from '../../core/time/clock.ts'
import { deferred } from '../../core/time/deferred.ts'
import { unref } from '../../core/time/host-timers.ts'
import { after } from '../../core/time/timer.ts'
import type { CallRow } from '../rows/rows.ts'

export interface Attempt {
  /** See `attemptKey`. */
  readonly key: string
  readonly call: CallRow
  /** The journal of the attempt's run. It also identifies that run, which an epoch does not after a failover. */
  readonly calls: Iterable<CallRow>
  /** The time at which the attempt times out, on the monotonic clock. */
  readonly limitAtMs: number
  readonly running: Promise<unknown>
  readonly dependencies: AttemptDependencies
  /** Set when the attempt has succeeded. */
  success?: { readonly value: unknown } | undefined
}

/** The commits on which an attempt's success depends. A later run ignores that success if any of them was lost. */
export interface AttemptDependencies {
  /** The item's input. A debounced item or a child can have another one after a failover. */
  readonly input: string | null
  /** The latest named transactions of a job. The list grows while the attempt runs. */
  readonly transactions: readonly SeenTransaction[]
  /** Set if the attempt calls a participant that may share the store's database. See `Precondition`. */
  readonly serverRun?: number | undefined
}

/** `settledAtMs` tells a transaction apart from a repeat of it, which may have had another result. */
export type SeenTransaction = Pick<CallRow, 'position' | 'settledAtMs'>

/**
 * Returns the key under which a later run of the item finds the attempts of one phase of a call. The call's position
 * cannot serve as the key: after the store has lost commits, concurrent calls may be made in another order.
 */
export function attemptKey(idempotencyKey: string, { kind, inputHash }: CallRow): string {
  return `${idempotencyKey}/${kind}/${inputHash}`
}

/** A late attempt, or its result, is forgotten after this time. */
const REMEMBERED_MS = 86_400_000

const late = new Map<string, Set<Attempt>>()

/** Remembers the attempt until it fails, or until `forgetAttempt`. */
export function rememberAttempt(attempt: Attempt): void {
  late.set(attempt.key, (late.get(attempt.key) ?? new Set<Attempt>()).add(attempt))
  const timer = unref(setTimeout(() => forgetAttempt(attempt), REMEMBERED_MS))
  attempt.running.then(
    (value) => {
      attempt.success = { value }
    },
    () => {
      clearTimeout(timer)
      forgetAttempt(attempt)
    },
  )
}

export function forgetAttempt(attempt: Attempt): void {
  const attempts = late.get(attempt.key)
  if (attempts?.delete(attempt) && attempts.size === 0) late.delete(attempt.key)
}

export function hasLateAttempts(): boolean {
  return late.size > 0
}

/** Returns the late attempts that are still running or have succeeded. */
export function lateAttempts(key: string): Attempt[] {
  return [...(late.get(key) ?? [])]
}

/**
 * The latest attempt of each call of one run, by the call's position. An entry is removed when the attempt
 * fails, or when its outcome has committed.
 */
export class OpenAttempts extends Map<string, Attempt> {
  track(attempt: Attempt): void {
    const { position } = attempt.call
    this.set(position, attempt)
    attempt.running.catch(() => {
      if (this.get(position) === attempt) this.delete(position)
    })
  }

  /** Turns the open attempts into late attempts, so that the item's next run in this process finds them. */
  handOver(): void {
    for (const attempt of this.values()) rememberAttempt(attempt)
  }
}

/** Resolves when each attempt has ended or reached its timeout. It does not keep the process alive. */
export async function untilEnded(attempts: readonly Attempt[], clock: Clock): Promise<void> {
  for (const { running, limitAtMs } of attempts) {
    const atLimit = deferred<void>()
    const alarm = after(clock, Math.max(0, limitAtMs - clock.monotonic()), atLimit.resolve, { idle: true })
    await Promise.race([running.catch(() => {}), atLimit.promise])
    alarm.cancel()
  }
}
