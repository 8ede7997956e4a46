import { type Alternatives, chooseAcyclic } from './acyclic-solver.ts'

/** Limits the number of solver runs and their total size. Each run costs at least one step per node. */
const SEARCHES_MAX = 400
const NODES_SEARCHED_MAX = 20_000_000
/** Each solver run gives up after this many conflicts. Its input then counts as solvable. */
const CONFLICTS_MAX = 5_000

/**
 * Shrinks an unsolvable problem to get a short explanation (delta debugging, Zeller and Hildebrandt 2002).
 * Removes pairs of versions as long as the remaining pairs are unsolvable. `candidates` must list the most
 * likely causes first.
 *
 * The result is always unsolvable. It is also minimal, unless a limit or the timeout ended the shrinking.
 * Returns undefined if the solver cannot prove that the complete list of `candidates` is unsolvable.
 */
export function smallestCore(
  problem: Alternatives,
  candidates: readonly number[],
): readonly number[] | undefined {
  let searches = Math.min(SEARCHES_MAX, Math.floor(NODES_SEARCHED_MAX / Math.max(1, problem.nodes)))
  const impossible = (pairs: readonly number[]): boolean => {
    if (pairs.length === 0 || searches <= 0 || problem.expired()) return false
    searches -= 1
    return chooseAcyclic({ ...restrictTo(problem, pairs), maxConflicts: CONFLICTS_MAX }).kind === 'impossible'
  }
  let core = unsolvablePrefix(candidates, impossible)
  if (core === undefined) return undefined
  for (let size = core.length >> 1; size >= 1; size >>= 1) {
    for (let at = 0; at < core.length; ) {
      const without: readonly number[] = core.toSpliced(at, size)
      if (impossible(without)) core = without
      else at += size
    }
  }
  return core
}

function unsolvablePrefix(
  candidates: readonly number[],
  impossible: (pairs: readonly number[]) => boolean,
): readonly number[] | undefined {
  for (let size = 8; ; size *= 4) {
    const first = candidates.slice(0, size)
    if (impossible(first)) return first
    if (size >= candidates.length) return undefined
  }
}

/** Restricts the problem to the given pairs and renumbers them. */
function restrictTo(problem: Alternatives, pairs: readonly number[]): Alternatives {
  return {
    ...problem,
    pairs: pairs.length,
    edgesOf: (literal, emit) => problem.edgesOf((pairs[literal >> 1] as number) * 2 + (literal & 1), emit),
    hint: (pair) => problem.hint(pairs[pair] as number),
  }
}
