import { ROUNDING_MS } from './tenure.ts'

/** Names a lease and the epoch it is held under. */
export interface LeaseRef {
  readonly scope: string
  readonly name: string
  /** 1 for the first holder, one more for each that took over. */
  readonly epoch: bigint
}

/** A lease as it was granted. The store's clock decides whether it has expired. */
export interface Lease extends LeaseRef {
  readonly owner: string
  /** How long the lease was asked for. */
  readonly ttlMs: number
  /**
   * The holder's own deadline, on `store.clock.monotonic()`. The lease cannot expire at the store before it.
   *
   * It counts from before the request was sent, and assumes that this clock and the store's run at about the same rate.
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
 * `sentAtMs` is a time before the statement that set `until_ms`, and `askedAtMs` before the statement that read it. The
 * stored time limits the deadline too, because the row may contain another, shorter grant.
 */
export function toLease(
  row: GrantedRow,
  { ttlMs, sentAtMs, askedAtMs }: { ttlMs: number; sentAtMs: number; askedAtMs: number },
): Lease {
  return {
    scope: row.scope,
    name: row.name,
    owner: row.owner,
    epoch: BigInt(row.epoch),
    ttlMs,
    validUntilMs: Math.min(sentAtMs + ttlMs, askedAtMs + Number(row.left_ms)) - ROUNDING_MS,
  }
}
