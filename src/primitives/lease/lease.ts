import { ROUNDING_MS } from './lease-deadline.ts'

/** Identifies a lease and its epoch. */
export interface LeaseRef {
  readonly scope: string
  readonly name: string
  /** Starts at 1, and increases each time that the lease is acquired anew. */
  readonly epoch: bigint
}

/** A lease as it was granted. The store's clock decides whether it has expired. */
export interface Lease extends LeaseRef {
  readonly owner: string
  /** The requested time to live. */
  readonly ttlMs: number
  /**
   * The holder's deadline, on `store.clock.monotonic()`. The lease cannot expire in the store before this
   * time.
   *
   * The deadline is measured from just before the request was sent. This assumes that the local clock and the
   * store's clock run at about the same rate.
   */
  readonly validUntilMs: number
}

/** A row of the lease table. `left_ms` is `until_ms` minus the present time. */
export interface GrantedRow {
  readonly scope: string
  readonly name: string
  readonly owner: string
  readonly epoch: string | number | bigint
  readonly left_ms: string | number | bigint
}

/**
 * Converts a row to a lease and computes the holder's deadline. The deadline never exceeds the stored expiry
 * time, because another call may have renewed the lease with a shorter `ttlMs`.
 *
 * `sentAtMs` is the time just before the row was written. `readAtMs` is the time just before it was read.
 */
export function toLease(
  row: GrantedRow,
  { ttlMs, sentAtMs, readAtMs }: { ttlMs: number; sentAtMs: number; readAtMs: number },
): Lease {
  return {
    scope: row.scope,
    name: row.name,
    owner: row.owner,
    epoch: BigInt(row.epoch),
    ttlMs,
    validUntilMs: Math.min(sentAtMs + ttlMs, readAtMs + Number(row.left_ms)) - ROUNDING_MS,
  }
}
