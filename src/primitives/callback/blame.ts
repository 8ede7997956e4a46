import { isTooSlow, refusesWrites } from '../../store/engine/server-refusal.ts'

/** The observations about a failed attempt. */
export interface Evidence {
  /** False if the attempt failed before its callback was called. */
  hasBegun: boolean
  /**
   * Set if the callback threw. `lost` is the error from checking its connection afterwards, if that check
   * failed. `isRefused` is true if the database has refused a write on that connection.
   */
  connection?: { readonly lost: unknown; readonly isRefused?: boolean } | undefined
}

/**
 * A lost connection is blamed on the callback after this many consecutive losses, while the store works in
 * between. A single loss may come from the network, a proxy or an operator.
 */
export const LOSSES_MAX = 3

/**
 * Determines the cause of a failure, given that the store accepted a write directly afterwards. Uses no clock
 * and no I/O.
 *
 * If the callback threw, the error's code is ignored, because the error may come from another database. The
 * code is used only if the callback returned and the commit then failed.
 */
export function blame(
  error: unknown,
  { hasBegun, connection }: Evidence,
): 'callback' | 'connection' | 'store' {
  if (!hasBegun) return 'store'
  if (connection === undefined ? refusesWrites(error) : connection.isRefused) return 'store'
  const lost = connection === undefined ? isStoreFailure(error) : connection.lost !== undefined
  return lost && !isTooSlow(error) && !isTooSlow(connection?.lost) ? 'connection' : 'callback'
}

export const STORE_FAILURES: ReadonlySet<unknown> = new Set([
  'STORE_UNAVAILABLE',
  'STORE_CLOSED',
  'STORE_BUSY',
  'COMMIT_UNKNOWN',
])

export function isStoreFailure(error: unknown): boolean {
  return STORE_FAILURES.has((error as { readonly code?: unknown } | undefined)?.code)
}

const LOSSES_KEPT = 10_000

/** Counts how many attempts of a call in a row have lost their connection. */
export class LostConnections {
  readonly #losses = new Map<string, number>()

  /** Records a failed attempt. Returns true if the call has now lost `LOSSES_MAX` connections in a row. */
  record(key: string, isLost: boolean): boolean {
    const losses = (this.#losses.get(key) ?? 0) + 1
    this.#losses.delete(key)
    if (!isLost) return false
    if (this.#losses.size >= LOSSES_KEPT) this.#losses.clear()
    this.#losses.set(key, losses)
    return losses >= LOSSES_MAX
  }
}
