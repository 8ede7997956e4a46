/** The period during which a holder relied on an exclusive lock. All spans must use the same clock. */
export interface LockSpan {
  readonly holder: string
  readonly token: bigint
  readonly fromMs: number
  readonly toMs: number
}

/** A write that the fencing guard accepted. */
export interface GuardedWrite {
  readonly holder: string
  readonly token: bigint
}

/** Returns the violations in the history of an exclusive lock: overlaps, and tokens that did not increase. */
export function checkLockSpans(spans: readonly LockSpan[]): string[] {
  const ordered = [...spans].sort((a, b) => a.fromMs - b.fromMs || a.toMs - b.toMs)
  return ordered.slice(1).flatMap((span, i) => {
    const before = ordered[i] as LockSpan
    const problems: string[] = []
    if (span.fromMs < before.toMs) {
      problems.push(
        `${span.holder} entered at ${span.fromMs}, before ${before.holder} left at ${before.toMs}`,
      )
    }
    if (span.token <= before.token) {
      problems.push(`${span.holder} had token ${span.token} after ${before.holder} had ${before.token}`)
    }
    return problems
  })
}

/** Returns the violations in a sequence of writes: tokens that decreased, or that two holders shared. */
export function checkGuardedWrites(writes: readonly GuardedWrite[]): string[] {
  return writes.slice(1).flatMap((write, i) => {
    const before = writes[i] as GuardedWrite
    if (write.token < before.token) {
      return [`write ${i + 2} by ${write.holder} had token ${write.token} after ${before.token}`]
    }
    return write.token === before.token && write.holder !== before.holder
      ? [`token ${write.token} was presented by ${before.holder} and by ${write.holder}`]
      : []
  })
}
