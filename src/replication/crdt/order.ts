/**
 * The order of one version relative to another. `concurrent` means that each version includes a write that
 * the other version lacks.
 */
export type CausalOrder = 'before' | 'after' | 'equal' | 'concurrent'

/** Returns the order of `a` relative to `b`. `aHasMore` means that `a` has seen an event that `b` has not. */
export function orderOf(aHasMore: boolean, bHasMore: boolean): CausalOrder {
  if (aHasMore) return bHasMore ? 'concurrent' : 'after'
  return bHasMore ? 'before' : 'equal'
}

/** Combines the orders of two parts of a state, such as a counter's increments and decrements. */
export function combineOrders(x: CausalOrder, y: CausalOrder): CausalOrder {
  if (x === 'equal' || x === y) return y
  return y === 'equal' ? x : 'concurrent'
}
